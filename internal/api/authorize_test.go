package api

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/controller"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/security/auth"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// allowOnly returns an authorizer that allows everything on resources named "ok". It appends the
// operations that it denies to denied.
func allowOnly(denied *[]string) Authorize {
	return func(_ *rpc.Conn, a auth.Action) bool {
		if a.Name != "ok" {
			*denied = append(*denied, fmt.Sprint(a.Operation, " ", a.Name))
		}
		return a.Name == "ok"
	}
}

// route sends the request with the given JSON to its handler, and returns the response as JSON.
func (w *world) route(routes []Route, key kmsg.Key, body string) string {
	w.t.Helper()
	req := key.Request()
	req.SetVersion(req.MaxVersion())
	id, _ := json.Marshal([16]byte(topicID(1)))
	if err := json.Unmarshal([]byte(strings.ReplaceAll(body, "$ID", string(id))), req); err != nil {
		w.t.Fatal(err)
	}
	i := slices.IndexFunc(routes, func(r Route) bool { return r.Key == key.Int16() })
	out, err := json.Marshal(call(w, routes[i].Handle, req, req.ResponseKind()))
	if err != nil {
		w.t.Fatal(err)
	}
	return string(out)
}

// errorCodes returns the error codes in a response's JSON.
func errorCodes(response string) string {
	var codes []string
	for _, m := range regexp.MustCompile(`"ErrorCode":(-?\d+)`).FindAllStringSubmatch(response, -1) {
		codes = append(codes, m[1])
	}
	return strings.Join(codes, " ")
}

func TestBrokerAuthorization(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "secret", 1, 1)
	w.topic(2, "ok", 1, 1)
	var denied []string
	w.Authorize, w.Config = allowOnly(&denied), func() *config.Broker { return nil }
	f := func(key kmsg.Key, body, operation, codes string) string {
		t.Helper()
		denied = nil
		got := w.route(w.Routes(nil), key, body)
		if !slices.Contains(denied, operation) || errorCodes(got) != codes {
			t.Errorf("%s %s: denied %q with codes %s, want %s with %s", key.Name(), body, denied, errorCodes(got), operation, codes)
		}
		return got
	}
	const both = `"Topics":[{"Topic":"ok","Partitions":[{}]},{"Topic":"secret","Partitions":[{}]}]}`
	const byID = `"Topics":[{"TopicID":$ID,"Partitions":[{}]}]}`
	f(kmsg.Produce, `{"Version":12,"Acks":1,"Topics":[{"Topic":"secret","Partitions":[{}]}]}`, "WRITE secret", "29")
	f(kmsg.Produce, `{"Acks":1,`+byID, "WRITE secret", "29")
	f(kmsg.Fetch, `{"Version":12,"ReplicaID":-1,`+both, "READ secret", "0 0 29")
	f(kmsg.Fetch, `{`+byID, "READ secret", "0 29")
	f(kmsg.Fetch, `{"Version":12,"ReplicaID":2,`+both, "CLUSTER_ACTION kafka-cluster", "0 29 29")
	f(kmsg.ListOffsets, `{`+both, "DESCRIBE secret", "0 29")
	f(kmsg.DeleteRecords, `{`+both, "DELETE secret", "0 29")
	f(kmsg.OffsetForLeaderEpoch, `{`+both, "DESCRIBE secret", "0 29")
	f(kmsg.Metadata, `{`+both, "DESCRIBE secret", "0 0 29 0")
	f(kmsg.DescribeTopicPartitions, `{`+both, "DESCRIBE secret", "29 0 0")
	hidden := f(kmsg.Metadata, `{}`, "DESCRIBE secret", "0 0 0") + f(kmsg.Metadata, `{`+byID, "DESCRIBE secret", "29 0") +
		f(kmsg.DescribeTopicPartitions, `{}`, "DESCRIBE secret", "0 0")
	if strings.Contains(hidden, "secret") {
		t.Errorf("the name of a topic is revealed: %s", hidden)
	}
	f(kmsg.DescribeConfigs, `{"Resources":[{"ResourceType":"TOPIC","ResourceName":"secret"},{"ResourceType":"BROKER"}]}`, "DESCRIBE_CONFIGS secret", "29 31")
	f(kmsg.IncrementalAlterConfigs, `{"Resources":[{"ResourceType":"BROKER_LOGGER","ResourceName":"1"}]}`, "ALTER_CONFIGS kafka-cluster", "31")
	f(kmsg.AlterReplicaLogDirs, `{"Dirs":[{"Topics":[{"Topic":"ok","Partitions":[0]}]}]}`, "ALTER kafka-cluster", "31")
	f(kmsg.DescribeLogDirs, `{}`, "DESCRIBE kafka-cluster", "31")
	f(kmsg.DescribeUserSCRAMCredentials, `{}`, "DESCRIBE kafka-cluster", "31")
	f(kmsg.DescribeClientQuotas, `{}`, "DESCRIBE_CONFIGS kafka-cluster", "31")
	f(kmsg.ListConfigResources, `{}`, "DESCRIBE_CONFIGS kafka-cluster", "31")
	f(kmsg.DescribeCluster, `{"IncludeClusterAuthorizedOperations":true}`, "DESCRIBE kafka-cluster", "0")
}

func TestControllerAuthorization(t *testing.T) {
	w := newWorld(t)
	w.topic(1, "secret", 1, 1)
	c := &Controller{Image: w.Image, Authorize: allowOnly(new([]string)), Loaded: func() bool { return true }}
	c.Decide = func(req kmsg.Request, _ controller.Context, _ time.Time, done func(kmsg.Response, error)) {
		done(schema.ErrorResponse(req, nil), nil)
	}
	routes := c.Routes(nil)
	f := func(key kmsg.Key, body, codes string) {
		t.Helper()
		if got := errorCodes(w.route(routes, key, body)); got != codes {
			t.Errorf("%s %s: codes %s, want %s", key.Name(), body, got, codes)
		}
	}
	for _, r := range routes {
		if _, ok := clusterOperation(kmsg.Key(r.Key)); ok {
			f(kmsg.Key(r.Key), `{"Entries":[{}],"Deletions":[{}],"Creations":[{}],"Filters":[{}]}`, "31")
		}
	}
	for _, key := range []kmsg.Key{kmsg.AlterConfigs, kmsg.IncrementalAlterConfigs} {
		f(key, `{"Resources":[{"ResourceType":"BROKER"},{"ResourceType":"TOPIC","ResourceName":"ok"},{"ResourceType":"TOPIC","ResourceName":"secret"}]}`, "31 0 29")
	}
	f(kmsg.IncrementalAlterConfigs, `{"Resources":[{"ResourceType":"BROKER_LOGGER","ResourceName":"0"}]}`, "31")
}
