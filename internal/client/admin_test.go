package client

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// fakeBroker answers ApiVersions with the given keys until the test ends.
func fakeBroker(t *testing.T, keys ...int16) string {
	t.Helper()
	return answeringBroker(t, func(int16) kmsg.Response { return nil }, keys...)
}

// answeringBroker also answers other requests, in version 1. It hangs up if answer returns nil.
func answeringBroker(t *testing.T, answer func(key int16) kmsg.Response, keys ...int16) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() { // ends when the listener closes
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() { // ends when the client closes
				defer conn.Close()
				for {
					var size [4]byte
					if _, err := io.ReadFull(conn, size[:]); err != nil {
						return
					}
					body := make([]byte, min(binary.BigEndian.Uint32(size[:]), 1<<16))
					if _, err := io.ReadFull(conn, body); err != nil {
						return
					}
					versions := kmsg.NewPtrApiVersionsResponse()
					versions.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: 0, MaxVersion: 3}, {ApiKey: 18, MaxVersion: 3}}
					for _, k := range keys {
						versions.ApiKeys = append(versions.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: k, MaxVersion: 1})
					}
					var resp kmsg.Response = versions
					if key := int16(binary.BigEndian.Uint16(body)); key != 18 {
						resp = answer(key)
					}
					if resp == nil {
						return
					}
					resp.SetVersion(int16(binary.BigEndian.Uint16(body[2:])))
					out := append([]byte{0, 0, 0, 0}, body[4:8]...)
					out = resp.AppendTo(out)
					binary.BigEndian.PutUint32(out, uint32(len(out)-4))
					if _, err := conn.Write(out); err != nil {
						return
					}
				}
			}()
		}
	}()
	return l.Addr().String()
}

// twoBrokers returns a client whose bootstrap server is broker 1. That one answers only Metadata,
// and names broker 2 as the controller. It leads t-0 until it has hung up once.
func twoBrokers(t *testing.T, answer kmsg.Response, keys ...int16) *Admin {
	t.Helper()
	keys = append(keys, kmsg.Metadata.Int16(), answer.Key())
	var ports [3]atomic.Int32
	var leader atomic.Int32
	leader.Store(1)
	start := func(id int) string {
		addr := answeringBroker(t, func(key int16) kmsg.Response {
			switch {
			case key == kmsg.Metadata.Int16():
				return &kmsg.MetadataResponse{ControllerID: 2,
					Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "127.0.0.1", Port: ports[1].Load()}, {NodeID: 2, Host: "127.0.0.1", Port: ports[2].Load()}},
					Topics:  []kmsg.MetadataResponseTopic{{Topic: new("t"), Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: leader.Load()}}}}}
			case id == 2:
				return answer
			case key == kmsg.DeleteTopics.Int16():
				t.Error("a broker in migration mode would forward this request, and never answer")
			}
			leader.Store(2)
			return nil
		}, keys...)
		ports[id].Store(int32(netip.MustParseAddrPort(addr).Port()))
		return addr
	}
	start(2)
	a, err := NewAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", start(1)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(a.Close)
	return a
}

func TestRouting(t *testing.T) {
	if err := twoBrokers(t, &kmsg.DeleteTopicsResponse{}).DeleteTopics([]string{"t"}); err != nil {
		t.Errorf("to the controller in ZooKeeper mode: %v", err)
	}
	if _, err := twoBrokers(t, &kmsg.CreateACLsResponse{}, kmsg.DescribeQuorum.Int16()).Controller("createAcls", &kmsg.CreateACLsRequest{}); err != nil {
		t.Errorf("to the controller in KRaft mode: %v", err)
	}
	if _, err := twoBrokers(t, &kmsg.DescribeConfigsResponse{}).Any("describeConfigs", &kmsg.DescribeConfigsRequest{}); err != nil {
		t.Errorf("to any broker: %v", err)
	}
	tp := kafka.TopicPartition{Topic: "t"}
	offsets := &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 7}}}}}
	if r := twoBrokers(t, offsets).ListOffsets([]kafka.TopicPartition{tp}, -1)[tp]; r.Offset != 7 {
		t.Errorf("to the next leader: %+v", r)
	}
}

// A reset would move a group to the end of a partition whose offset only could not be read.
func TestUnreadableOffsetIsNotMissing(t *testing.T) {
	var port atomic.Int32
	addr := answeringBroker(t, func(key int16) kmsg.Response {
		switch kmsg.Key(key) {
		case kmsg.Metadata:
			return &kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: port.Load()}}}
		case kmsg.FindCoordinator:
			return &kmsg.FindCoordinatorResponse{}
		}
		return &kmsg.OffsetFetchResponse{Topics: []kmsg.OffsetFetchResponseTopic{{Topic: "t",
			Partitions: []kmsg.OffsetFetchResponseTopicPartition{{Offset: -1, ErrorCode: kerr.UnknownServerError.Code}}}}}
	}, kmsg.Metadata.Int16(), kmsg.FindCoordinator.Int16(), kmsg.OffsetFetch.Int16())
	port.Store(int32(netip.MustParseAddrPort(addr).Port()))
	a, err := NewAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", addr}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if offsets, err := a.GroupOffsets("g", false); JavaCode(err) != kerr.UnknownServerError.Code {
		t.Errorf("got %v, %v", offsets, err)
	}
}

// TestUnreachable checks both timeouts of the AdminClient.
func TestUnreachable(t *testing.T) {
	const nobody = "127.0.0.1:1"
	short := []Property{{"request.timeout.ms", "150"}, {"default.api.timeout.ms", "300"}}
	f := func(addr, want string, timeouts ...Property) {
		t.Helper()
		a, err := NewAdmin(t.Context(), io.Discard, append(timeouts, Property{"bootstrap.servers", addr}))
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		// A busy machine may need longer than the timeout to connect, which changes the error.
		wait.Until(t, "a connection", func() bool {
			connected := a.hook.everConnected()
			_, err = a.TopicNames()
			return addr == nobody || connected
		})
		var j *JavaError
		if !errors.As(err, &j) || !strings.HasPrefix(j.Line(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
	f(nobody, "org.apache.kafka.common.errors.TimeoutException: Timed out waiting for a node assignment. Call: listTopics", short...)
	f(fakeBroker(t, 3), "org.apache.kafka.common.errors.TimeoutException: Call(callName=listTopics, deadlineMs=", short...)
	f(fakeBroker(t), "org.apache.kafka.common.errors.UnsupportedVersionException: ")
	if _, err := NewAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", "nonsense"}}); err == nil || err.Error() != "Failed to create new KafkaAdminClient" || Cause(err).Error() != "Invalid url in bootstrap.servers: nonsense" {
		t.Errorf("%v", err)
	}
}

// TestAdminTimeouts verifies that default.api.timeout.ms can't be shorter than request.timeout.ms.
// If only request.timeout.ms is set, the other timeout is at least as long.
func TestAdminTimeouts(t *testing.T) {
	f := func(want time.Duration, text string, props ...Property) {
		t.Helper()
		a, err := NewAdmin(t.Context(), io.Discard, append(props, Property{"bootstrap.servers", "127.0.0.1:1"}))
		if err != nil {
			var j *JavaError
			if !errors.As(err, &j) || j.Inner == nil || j.Inner.Text != text {
				t.Errorf("%v: %v, want %q", props, err, text)
			}
			return
		}
		defer a.Close()
		if text != "" || a.Timeout != want {
			t.Errorf("%v: %v, want %v %q", props, a.Timeout, want, text)
		}
	}
	f(time.Minute, "")
	f(5*time.Second, "", Property{"default.api.timeout.ms", "5000"}, Property{"request.timeout.ms", "5000"})
	f(2*time.Minute, "", Property{"request.timeout.ms", "120000"})
	f(0, "The specified value of default.api.timeout.ms must be no smaller than the value of request.timeout.ms.", Property{"default.api.timeout.ms", "5000"})
}

// TestListOffsetsTimeout tests that the error names the call as Kafka's admin client does.
func TestListOffsetsTimeout(t *testing.T) {
	a, err := NewAdmin(t.Context(), io.Discard, []Property{{"bootstrap.servers", fakeBroker(t, 3)}, {"request.timeout.ms", "150"}, {"default.api.timeout.ms", "300"}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	tp := kafka.TopicPartition{Topic: "t"}
	if err := a.ListOffsets([]kafka.TopicPartition{tp}, -1)[tp].Err; err == nil || !strings.Contains(err.Error(), "listOffsets(api=METADATA)") {
		t.Error(err)
	}
}
