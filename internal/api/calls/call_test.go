package calls_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/api/calls/callstest"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/standby"
)

func TestTagsAreFreeAndDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/contributors/internals/protocol-additions.md")
	if err != nil {
		t.Fatal(err)
	}
	fields := extension.Facts()
	for _, c := range calls.All {
		if c != calls.Refusals { // it shares the tag of Clients
			fields = append(fields, c.Describe().Field)
		}
	}
	for i, f := range fields {
		if slices.Contains(fields[:i], f) || f.Tag() < 1<<14 {
			t.Errorf("%v is taken, or too close to Kafka's tags", f)
		}
		if !strings.Contains(string(page), fmt.Sprintf("| %v |", f)) {
			t.Errorf("the page lacks %v", f)
		}
	}
}

// answering returns a node that sends an answer without an error code.
func answering(c calls.Any, answer string) func(kmsg.Request) (kmsg.Response, error) {
	return func(req kmsg.Request) (kmsg.Response, error) {
		resp := req.ResponseKind()
		c.Describe().Field.Set(callstest.Tags(resp), []byte(answer))
		return resp, nil
	}
}

func denial[Q, A any](c *calls.Call[Q, A]) kmsg.Response {
	deny := func(p calls.Permission) error {
		return &calls.Denial{Operation: p.Operation, User: "User:a", Cluster: "c"}
	}
	resp, _ := c.Serve(c.Request(*new(Q)), calls.Listener{Check: deny}, nil)
	return resp
}

// Release 0.6.0 has the denial of these calls only in their answers.
func TestDenialsOfRelease060(t *testing.T) {
	const text = `"error":"the user needs the operation Alter on the cluster"`
	f := func(c calls.Any, ours kmsg.Response, want string) {
		t.Helper()
		name, answer := c.Describe().Name, string(c.Describe().Field.Get(callstest.Tags(ours)))
		if !strings.Contains(answer, want) {
			t.Errorf("%s answers %s, which lacks %s", name, answer, want)
		}
		if _, err := callstest.Ask(c, answering(c, "{"+want+"}"), nil); !errors.Is(err, calls.ErrDenied) {
			t.Errorf("%s without a code: %v", name, err)
		}
		if c.Describe().Broker.Quiet {
			return
		}
		c.Describe().Field.Set(callstest.Tags(ours), []byte("{}"))
		if _, err := callstest.Ask(c, func(kmsg.Request) (kmsg.Response, error) { return ours, nil }, nil); !errors.Is(err, calls.ErrDenied) {
			t.Errorf("%s without a text: %v", name, err)
		}
	}
	f(calls.ReviveDir, denial(calls.ReviveDir), text)
	f(calls.ResumeTiered, denial(calls.ResumeTiered), text)
	f(calls.SkipRemote, denial(calls.SkipRemote), text)
	f(calls.AcknowledgeLoss, denial(calls.AcknowledgeLoss), text)
	f(calls.KeptTopics, denial(calls.KeptTopics), `"Denied":true`)
	f(calls.Standby, denial(calls.Standby), `"Error":"User:a needs CLUSTER_ACTION on cluster c","Denied":true`)
}

// The console of a user with few permissions must not fill the brokers' error metrics.
func TestRoutineDenialsHaveNoCode(t *testing.T) {
	deny := calls.Listener{Check: func(p calls.Permission) error { return &calls.Denial{Operation: p.Operation} }}
	resp, _ := calls.Standby.Serve(calls.Standby.Request(standby.Query{Kind: standby.AskStatus}), deny, nil)
	if _, err := calls.Standby.Answer(resp, nil); !errors.Is(err, calls.ErrDenied) || resp.(*kmsg.DescribeClusterResponse).ErrorCode != 0 {
		t.Errorf("Standby: %+v, %v", resp, err)
	}
	resp = denial(calls.KeptTopics)
	if _, err := calls.KeptTopics.Answer(resp, nil); !errors.Is(err, calls.ErrDenied) || resp.(*kmsg.AlterReplicaLogDirsResponse).Topics != nil {
		t.Errorf("KeptTopics: %+v, %v", resp, err)
	}
}

// A promotion must not take a node that has answered for a lost one.
func TestStandbyErrorsShowLife(t *testing.T) {
	f := func(send func(kmsg.Request) (kmsg.Response, error), want error) {
		t.Helper()
		if a, err := calls.Standby.Ask(send, standby.Query{}); a != nil || !standby.MayRun(err) || (want != nil && !errors.Is(err, want)) {
			t.Errorf("got %v and %v, want %v", a, err, want)
		}
	}
	f(answering(calls.Standby, `null`), nil)
	f(answering(calls.Standby, `{"Error":"new words","Code":"changed"}`), standby.ErrChanged)
	f(func(kmsg.Request) (kmsg.Response, error) {
		return &kmsg.DescribeClusterResponse{ErrorCode: kerr.MismatchedEndpointType.Code}, nil
	}, extension.ErrUnsupported)
}
