//go:build integration

package extremes

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/schema"
)

// nodeID is no extreme value, and not next to the id of a made-up broker. So no request pretends to
// come from the node itself.
const nodeID = 77

var internalTopics = []string{"__consumer_offsets", "__transaction_state", "__share_group_state"}

// world is what the clients share.
type world struct {
	versions map[int16][2]int16 // the lowest and highest one of each API
	features []kmsg.ApiVersionsResponseSupportedFeature
	topics   sync.Map // ids by name
	// port is where the made-up nodes listen. It closes each connection.
	port uint16
}

func newWorld(t *testing.T, addrs ...string) *world {
	t.Helper()
	w := &world{versions: map[int16][2]int16{}}
	for _, addr := range addrs {
		resp := must[*kmsg.ApiVersionsResponse](t, addr, &kmsg.ApiVersionsRequest{Version: 4, ClientSoftwareName: "extremes", ClientSoftwareVersion: "1"})
		for _, k := range resp.ApiKeys {
			w.versions[k.ApiKey] = [2]int16{k.MinVersion, min(k.MaxVersion, kmsg.RequestForKey(k.ApiKey).MaxVersion())}
		}
		w.features = resp.SupportedFeatures
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			c.Close()
		}
	})
	t.Cleanup(func() {
		l.Close()
		running.Wait()
	})
	w.port = uint16(l.Addr().(*net.TCPAddr).Port)
	return w
}

func (w *world) topicID(name string) any {
	id, _ := w.topics.Load(name)
	return id
}

// spare changes a request that would rightly end the test, or make the node connect to a stranger.
// It also gives made-up nodes the features without which they can't register.
func (w *world) spare(req kmsg.Request) {
	switch q := req.(type) {
	case *kmsg.UpdateFeaturesRequest:
		q.Version, q.ValidateOnly = max(q.Version, 1), true
	case *kmsg.AlterClientQuotasRequest:
		for _, e := range q.Entries {
			for i, part := range e.Entity {
				if part.Type == "client-id" || part.Name == nil {
					e.Entity[i].Name = kmsg.StringPtr("ann")
				}
			}
		}
	case *kmsg.BrokerRegistrationRequest:
		for i := range q.Listeners {
			q.Listeners[i].Host, q.Listeners[i].Port = "127.0.0.1", w.port
		}
		q.Listeners = append(q.Listeners, kmsg.BrokerRegistrationRequestListener{Name: "PLAINTEXT", Host: "127.0.0.1", Port: w.port})
		for _, f := range w.features {
			q.Features = append(q.Features, kmsg.BrokerRegistrationRequestFeature{Name: f.Name, MinSupportedVersion: f.MinVersion, MaxSupportedVersion: f.MaxVersion})
		}
	case *kmsg.ControllerRegistrationRequest:
		for i := range q.Listeners {
			q.Listeners[i].Host, q.Listeners[i].Port = "127.0.0.1", w.port
		}
	}
}

// mayWait reports whether a request may rightly get no answer for as long as its fields say.
func mayWait(req kmsg.Request) bool {
	return slices.Contains([]kmsg.Key{kmsg.JoinGroup, kmsg.SyncGroup, kmsg.ShareFetch}, kmsg.Key(req.Key()))
}

// hang is the time after which a request counts as hung.
const hang = 90 * time.Second

// encode returns a request's frame, or nil if the request isn't well-formed. That happens if a list
// or a string is null where its version doesn't allow it.
func encode(req kmsg.Request, clientID string) []byte {
	schema.Prepare(req)
	if _, err := schema.CheckRequest(req.Key(), req.GetVersion(), req.AppendTo(nil)); err != nil {
		return nil
	}
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, req, 1)
}

// exchange sends a frame and reads the response, which must be one that Kafka's client can decode.
func exchange(c net.Conn, req kmsg.Request, frame []byte) (kmsg.Response, error) {
	if err := c.SetDeadline(time.Now().Add(hang)); err != nil {
		return nil, err
	}
	if _, err := c.Write(frame); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	resp := req.ResponseKind()
	body = body[4:]
	if resp.IsFlexible() && req.Key() != kmsg.ApiVersions.Int16() {
		body = body[1:]
	}
	return resp, schema.ReadResponse(resp, body)
}

func must[R kmsg.Response](t *testing.T, addr string, req kmsg.Request) R {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	resp, err := exchange(c, req, encode(req, "extremes"))
	if err != nil {
		t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
	}
	return resp.(R)
}

// succeeded reports whether a response contains no error code.
func succeeded(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Pointer:
		return v.IsNil() || succeeded(v.Elem())
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() == reflect.Struct; i++ {
			if !succeeded(v.Index(i)) {
				return false
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if (v.Type().Field(i).Name == "ErrorCode" && v.Field(i).Int() != 0) || !succeeded(v.Field(i)) {
				return false
			}
		}
	}
	return true
}

// describe prints a request for a failure message.
func describe(req kmsg.Request) string {
	return fmt.Sprintf("%s version %d: %.1500s", kmsg.NameForKey(req.Key()), req.GetVersion(), long.ReplaceAllString(fmt.Sprintf("%+q", fmt.Sprintf("%+v", req)), "…"))
}
