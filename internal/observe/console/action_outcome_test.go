package console

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/testkit/must"
)

// The first attempt loses its connection, and the second one is refused.
func TestRefusalOfRepeatedChange(t *testing.T) {
	var asked atomic.Int32
	k := connectionTo(t, func() kmsg.Response {
		if asked.Add(1) == 1 {
			return nil
		}
		return &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{{Topic: "a", ErrorCode: kerr.TopicAlreadyExists.Code}}}
	})
	for _, unknown := range []bool{true, false} {
		if _, err := createTopic(k, &step{Topic: "a"}); err == nil || strings.Contains(err.Error(), "outcome is unknown") != unknown {
			t.Errorf("after %d requests: %v", asked.Load(), err)
		}
	}
}

// connectionTo reaches a broker that answers CreateTopics, or hangs up if create returns nil.
func connectionTo(t *testing.T, create func() kmsg.Response) *connection {
	serve := func(conn net.Conn) {
		defer conn.Close()
		for size := uint32(0); binary.Read(conn, binary.BigEndian, &size) == nil; {
			body := make([]byte, size)
			if _, err := io.ReadFull(conn, body); err != nil {
				return
			}
			resp := kmsg.ResponseForKey(int16(binary.BigEndian.Uint16(body)))
			switch r := resp.(type) {
			case *kmsg.ApiVersionsResponse:
				for _, key := range []kmsg.Key{kmsg.Produce, kmsg.Metadata, kmsg.ApiVersions, kmsg.CreateTopics, kmsg.DescribeQuorum} {
					r.ApiKeys = append(r.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MaxVersion: 3})
				}
			case *kmsg.CreateTopicsResponse:
				resp = create()
				if resp == nil {
					return
				}
			}
			resp.SetVersion(int16(binary.BigEndian.Uint16(body[2:])))
			out := resp.AppendTo(body[4:8:8])
			if _, err := conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(out))), out...)); err != nil {
				return
			}
		}
	}
	dial := kgo.Dialer(func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go serve(far)
		return near, nil
	})
	a, err := client.NewAdmin(t.Context(), io.Discard, []client.Property{{Key: "bootstrap.servers", Value: "127.0.0.1:1"}}, dial)
	must.Succeed(t, err)
	t.Cleanup(a.Close)
	return &connection{Reader: clusterview.Reader{Links: client.NewLinks(a)}}
}
