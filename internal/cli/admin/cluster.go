package admin

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

// RunCluster implements kafka-cluster: cluster-id, unregister, unregister-controller,
// list-endpoints, api-versions.
func RunCluster(e *tool.Env) int {
	p := clusterParser()
	n, err := p.Parse(e, e.Args)
	if errors.Is(err, tool.ErrHelp) {
		return 1 // like Kafka's tool
	}
	if err != nil {
		return tool.HandleError(e.Stderr, err)
	}
	return exitStatus(e, clusterCommand(e, p, n))
}

// exitStatus prints the error that a command returned and returns the tool's exit status.
func exitStatus(e *tool.Env, err error) int {
	if err == nil {
		return 0
	}
	e.FailLine("%s", err.Error())
	var t tool.Terse
	if !errors.As(err, &t) {
		tool.PrintTrace(e, err)
	}
	return 1
}

func clusterParser() *tool.ArgParser {
	p := &tool.ArgParser{Prog: "kafka-cluster", Description: "Describes a cluster, and unregisters brokers and controllers."}
	sub := func(name, help string) *tool.ArgParser {
		s := p.Sub(name, help)
		s.Group(true,
			tool.Arg{Names: []string{"--bootstrap-server", "-b"}, Meta: "BOOTSTRAP_SERVER", Help: "The brokers to connect to."},
			tool.Arg{Names: []string{"--bootstrap-controller", "-C"}, Meta: "BOOTSTRAP_CONTROLLER", Help: "The controllers to connect to."})
		s.Add(tool.Arg{Names: []string{"--config"}, Meta: "CONFIG", Is: tool.ClientFile, Help: "(DEPRECATED) use --command-config."})
		s.Add(tool.Arg{Names: []string{"--command-config", "-c"}, Meta: "COMMAND_CONFIG", Help: "A file with properties for the AdminClient."})
		return s
	}
	sub("cluster-id", "Print the cluster's id.").Is(tool.Lists)
	unregister := sub("unregister", "Unregister a broker.")
	unregister.Add(tool.Arg{Names: []string{"--id", "-i"}, Meta: "ID", Type: "Integer", Required: true, Help: "The broker's id."})
	unregister.Add(tool.Arg{Names: []string{"--accept-loss"}, Help: "Give up the records that only this broker may have."})
	sub("unregister-controller", "Unregister a controller.").Add(tool.Arg{Names: []string{"--id", "-i"}, Meta: "ID", Type: "Integer", Required: true, Help: "The controller's id."})
	sub("list-endpoints", "List the brokers or controllers with their addresses.").Is(tool.Lists).Add(
		tool.Arg{Names: []string{"--include-fenced-brokers"}, Help: "Also list fenced brokers."})
	sub("api-versions", "Print which APIs in which versions each node serves.").Is(tool.Lists)
	return p
}

func clusterCommand(e *tool.Env, p *tool.ArgParser, n *tool.Namespace) error {
	if n.Has("config") && n.Has("command-config") {
		return &client.JavaError{Class: "net.sourceforge.argparse4j.inf.ArgumentParserException", Text: "--config and --command-config cannot be specified together."}
	}
	path := n.Get("command-config")
	if n.Has("config") {
		e.Warnf("Option --config has been deprecated and will be removed in a future version. Use --command-config instead.\n")
		path = n.Get("config")
	}
	a, err := tool.AdminOf(e, path, n.Get("bootstrap-server"), n.Get("bootstrap-controller"))
	if err != nil {
		return err
	}
	links := client.NewLinks(a)
	defer links.Close()
	switch n.Command {
	case "cluster-id":
		r, err := a.DescribeCluster(false)
		if err != nil {
			return client.ExecutionError(err)
		}
		if r.ClusterID == "" {
			e.Failf("No cluster ID found. The Kafka version is probably too old.\n")
			return nil
		}
		e.Printf("Cluster ID: %s\n", r.ClusterID)
	case "unregister":
		return unregisterBroker(e, links, kafka.BrokerID(n.Int64("id")), n.Has("accept-loss"))
	case "unregister-controller":
		id := int32(n.Int64("id"))
		return unregistered(e, unregisterController(a, id), "Controller", "controller", id)
	case "list-endpoints":
		return listEndpoints(e, a, n.Has("include-fenced-brokers"))
	case "api-versions":
		return printAPIVersions(e, a)
	}
	return nil
}

// unregisterBroker refuses a running broker that reports lost records, because nothing would report
// them afterwards. The refusal doesn't suggest --accept-loss, which would also override the
// controller's guard for the last copies of other records.
func unregisterBroker(e *tool.Env, links *client.Links, id kafka.BrokerID, acceptLoss bool) error {
	var lines []string
	var unknown error
	if !acceptLoss && !links.Admin.OnControllers {
		lines, unknown = clusterview.Reader{Links: links}.AskLossLines(id)
	}
	if len(lines) > 0 {
		return tool.Tersef("Broker %d is still registered, because it reports lost records:\n  %s\n%s", id, strings.Join(lines, "\n  "), clusterview.RemovalAdvice)
	}
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = int32(id)
	extension.GiveUpCopies.SetIf(&req.UnknownTags, acceptLoss)
	err := ChangeCluster(links.Admin, "unregisterBroker", req)
	if err == nil && unknown != nil {
		e.Errorf("%s", clusterview.LossesUnknown(id, unknown.Error()))
	}
	return unregistered(e, err, "Broker", "broker", req.BrokerID)
}

func unregisterController(a *client.Admin, id int32) error {
	req := kmsg.NewPtrUnregisterControllerRequest()
	req.ControllerID = id
	return ChangeCluster(a, "unregisterController", req)
}

// ChangeCluster sends a request and only checks the response for errors.
func ChangeCluster(a *client.Admin, call string, req kmsg.Request) error {
	r, err := a.Controller(call, req)
	if err != nil {
		return err
	}
	switch r := r.(type) {
	case *kmsg.AddRaftVoterResponse:
		return client.ErrorOf(client.CodeError(r.ErrorCode, r.ErrorMessage))
	case *kmsg.RemoveRaftVoterResponse:
		return client.ErrorOf(client.CodeError(r.ErrorCode, r.ErrorMessage))
	case *kmsg.UnregisterBrokerResponse:
		return client.ErrorOf(client.CodeError(r.ErrorCode, r.ErrorMessage))
	case *kmsg.UnregisterControllerResponse:
		return client.ErrorOf(client.CodeError(r.ErrorCode, r.ErrorMessage))
	}
	return fmt.Errorf("%s: unexpected response %T", call, r)
}

func unregistered(e *tool.Env, err error, what, api string, id int32) error {
	switch {
	case err == nil:
		e.Printf("%s %d is no longer registered.\n", what, id)
	case client.IsException(err, client.UnsupportedVersionException):
		e.Failf("The target cluster does not support the %s unregistration API.\n", api)
	default:
		return client.ExecutionError(err)
	}
	return nil
}

func listEndpoints(e *tool.Env, a *client.Admin, fenced bool) error {
	if fenced && a.OnControllers {
		return client.IllegalArgument("The option --include-fenced-brokers is only supported with --bootstrap-server option")
	}
	r, err := a.DescribeCluster(fenced)
	if err != nil {
		if client.IsException(err, client.UnsupportedVersionException) && fenced {
			return &client.JavaError{Class: "java.lang.UnsupportedOperationException", Text: "The broker doesn't support the --include-fenced-brokers option; it is supported from Kafka 4.0 on."}
		}
		return client.ExecutionError(err)
	}
	// As in Kafka, the columns are as wide as the longest host and the longest rack. If no broker
	// has a rack, the rack column has 10 characters.
	hostWidth, rackWidth := 0, 0
	for _, b := range r.Brokers {
		hostWidth = max(hostWidth, len(b.Host))
		if b.Rack != nil {
			rackWidth = max(rackWidth, len(*b.Rack))
		}
	}
	if rackWidth == 0 {
		rackWidth = 10
	}
	if a.OnControllers {
		e.Printf("%-10s %-*s %-10s %-10s %-15s\n", "ID", hostWidth, "HOST", "PORT", "RACK", "ENDPOINT_TYPE")
		for _, b := range r.Brokers {
			e.Printf("%-10d %-*s %-10d %-10s %-15s\n", b.NodeID, hostWidth, b.Host, b.Port, tool.OrNull(b.Rack), "controller")
		}
		return nil
	}
	e.Printf("%-10s %-*s %-10s %-*s %-10s %-15s\n", "ID", hostWidth, "HOST", "PORT", rackWidth, "RACK", "STATE", "ENDPOINT_TYPE")
	for _, b := range r.Brokers {
		state := "unfenced"
		if b.IsFenced {
			state = "fenced"
		}
		e.Printf("%-10d %-*s %-10d %-*s %-10s %-15s\n", b.NodeID, hostWidth, b.Host, b.Port, rackWidth, tool.OrNull(b.Rack), state, "broker")
	}
	return nil
}

// printAPIVersions prints the API versions of each node, as kafka-broker-api-versions does.
func printAPIVersions(e *tool.Env, a *client.Admin) error {
	r, err := a.DescribeCluster(false)
	if err != nil {
		return client.ExecutionError(err)
	}
	known := knownAPIs()
	for _, b := range r.Brokers {
		node := fmt.Sprintf("%s (id: %d rack: %s isFenced: %t)", net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))), b.NodeID, tool.OrNull(b.Rack), b.IsFenced)
		printNodeAPIs(e, a, known, node, b.NodeID)
	}
	return nil
}
