package admin

import (
	"fmt"
	"net"
	"sort"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
)

// RunBrokerAPIVersions implements kafka-broker-api-versions.
func RunBrokerAPIVersions(e *tool.Env) int {
	return tool.Run(func() error { return brokerAPIVersions(e) }, func(err error) { e.Errorf("%s", err.Error()) })
}

// clientAPI is an API that Kafka's clients support.
type clientAPI struct {
	key      int16
	name     string
	min, max int16
	broker   bool // clients may send it to brokers; false for APIs between nodes
}

func knownAPIs() []clientAPI {
	var out []clientAPI
	for _, l := range strings.Split(strings.TrimSpace(clientAPIs), "\n") {
		f := strings.Split(l, "\t")
		var n [3]int16
		for i, s := range []string{f[0], f[2], f[3]} {
			v, err := strconv.ParseInt(s, 10, 16)
			if err != nil {
				panic("zz_generated_tables.go: " + l)
			}
			n[i] = int16(v)
		}
		out = append(out, clientAPI{n[0], f[1], n[1], n[2], f[4] == "broker"})
	}
	return out
}

func brokerAPIVersions(e *tool.Env) error {
	a := tool.NewCommandLine(e)
	a.Is(tool.Reads | tool.NeedsNoArgs)
	bootstrap := a.Value("bootstrap-server", "server(s) to use for bootstrapping", "REQUIRED: The servers to connect to.")
	config := a.Value("command-config", "command config property file", "Properties for the AdminClient.")
	if err := a.ParseOrHelp("This tool helps to retrieve broker version information.", bootstrap); err != nil {
		return err
	}
	props, err := a.AdminProps(config, "bootstrap.servers", bootstrap)
	if err != nil {
		return err
	}
	ad, err := e.NewAdmin(props)
	if err != nil {
		return client.Cause(err)
	}
	defer ad.Close()
	meta := client.LookUpTopics()
	r, err := ad.Any("METADATA", meta)
	if err != nil {
		if client.IsException(err, client.TimeoutException) {
			var nodes []string
			for i, s := range ad.Config.List("bootstrap.servers") {
				nodes = append(nodes, fmt.Sprintf("%s (id: %d rack: null isFenced: false)", s, -1-i))
			}
			return &client.JavaError{Class: "java.lang.RuntimeException", Text: "Request METADATA failed on brokers [" + strings.Join(nodes, ", ") + "]"}
		}
		return err
	}
	brokers := r.(*kmsg.MetadataResponse).Brokers
	sort.Slice(brokers, func(i, j int) bool { return brokers[i].NodeID < brokers[j].NodeID })
	known := knownAPIs()
	for _, b := range brokers {
		rack := "null"
		if b.Rack != nil {
			rack = *b.Rack
		}
		addr := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		node := fmt.Sprintf("%s (id: %d rack: %s isFenced: false)", addr, b.NodeID, rack)
		// The admin client would retry for a minute, but Kafka's tool tries each broker once.
		// Health checks rely on that if a container can't reach the others' published ports.
		dialer := net.Dialer{Timeout: ad.Config.Duration("socket.connection.setup.timeout.ms")}
		c, err := dialer.DialContext(e.Context, "tcp", addr)
		if err != nil {
			e.Failf("%s -> ERROR: org.apache.kafka.common.errors.DisconnectException: %v\n", node, err)
			continue
		}
		c.Close()
		printNodeAPIs(e, ad, known, node, b.NodeID)
	}
	return nil
}

// printNodeAPIs requests a node's API versions and prints them, or the error if the request fails.
func printNodeAPIs(e *tool.Env, a *client.Admin, known []clientAPI, node string, id int32) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", kafka.Release
	r, err := a.Broker("API_VERSIONS", id, a.Timeout, req)
	if err == nil {
		err = client.ErrorOf(client.CodeError(r.(*kmsg.ApiVersionsResponse).ErrorCode, nil))
	}
	if err != nil {
		e.Failf("%s -> ERROR: %s\n", node, client.JavaLine(err))
		return
	}
	e.Printf("%s -> (\n\t%s\n)\n", node, strings.Join(apiLines(known, r.(*kmsg.ApiVersionsResponse)), ",\n\t"))
}

// apiLines returns one line per API, sorted by key. Each line shows the versions that the node
// supports and the one that a client of this release would use.
func apiLines(known []clientAPI, resp *kmsg.ApiVersionsResponse) []string {
	names := make(map[int16]clientAPI)
	for _, k := range known {
		names[k.key] = k
	}
	lines := make(map[int16]string)
	for _, k := range resp.ApiKeys {
		span := fmt.Sprint(k.MinVersion)
		if k.MaxVersion != k.MinVersion {
			span += fmt.Sprintf(" to %d", k.MaxVersion)
		}
		c, ok := names[k.ApiKey]
		switch {
		case !ok:
			lines[k.ApiKey] = fmt.Sprintf("UNKNOWN(%d): %s", k.ApiKey, span)
		case k.MaxVersion < c.min:
			lines[k.ApiKey] = fmt.Sprintf("%s(%d): %s [unusable: node too old]", c.name, k.ApiKey, span)
		case k.MinVersion > c.max:
			lines[k.ApiKey] = fmt.Sprintf("%s(%d): %s [unusable: node too new]", c.name, k.ApiKey, span)
		default:
			lines[k.ApiKey] = fmt.Sprintf("%s(%d): %s [usable: %d]", c.name, k.ApiKey, span, min(k.MaxVersion, c.max))
		}
	}
	for _, k := range known {
		if _, ok := lines[k.key]; !ok && k.broker {
			lines[k.key] = fmt.Sprintf("%s(%d): UNSUPPORTED", k.name, k.key)
		}
	}
	keys := make([]int, 0, len(lines))
	for k := range lines {
		keys = append(keys, int(k))
	}
	sort.Ints(keys)
	var out []string
	for _, k := range keys {
		out = append(out, lines[int16(k)])
	}
	return out
}
