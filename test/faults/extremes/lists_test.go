//go:build integration

package extremes

import (
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
)

var listLength = flag.Int("list-length", 2000, "how many elements TestLongLists puts into a list")

// TestLongLists makes each list of each request very long in turn, once with equal elements and
// once with different ones. It fails only if a request hangs or causes a bug. To find work that
// grows with the square, run it with -list-length=200000 and -v, which prints the slow requests.
func TestLongLists(t *testing.T) {
	n := peer.Started(t, peer.Options{Software: peer.Highwater, ID: nodeID, Properties: append(properties, "group.consumer.session.timeout.ms=60000")})
	w := newWorld(t, n.Controller(), n.Addr())
	prepare(t, n, w)
	r := rand.New(rand.NewPCG(*seed, 0))
	// The broker's own requests don't reach a coordinator, but have lists too.
	reader := role{"reader", false, []kmsg.Key{kmsg.Metadata, kmsg.DescribeTopicPartitions, kmsg.ListOffsets, kmsg.Fetch, kmsg.OffsetForLeaderEpoch,
		kmsg.DescribeConfigs, kmsg.DescribeLogDirs, kmsg.DescribeClientQuotas, kmsg.DescribeUserSCRAMCredentials, kmsg.DeleteRecords}}
	for _, role := range append(roles, reader) {
		dial := func() net.Conn {
			conn, err := net.Dial("tcp", map[bool]string{false: n.Addr(), true: n.Controller()}[role.controller])
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			return conn
		}
		conn := dial()
		c := &client{role: role, world: w, r: r}
		send := func(req kmsg.Request, what string) {
			t.Helper()
			frame, began := encode(req, "extremes"), time.Now()
			if frame == nil {
				return
			}
			resp, err := exchange(conn, req, frame)
			if errors.Is(err, io.EOF) { // the node must have said that the request is too large
				wait.Until(t, "a reason for the end of the connection after "+what, func() bool {
					return strings.Contains(n.Output(), kmsg.NameForKey(req.Key())+" request would need ")
				})
				t.Logf("%s: refused for its size", what)
				conn = dial()
				return
			}
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if took := time.Since(began); took > 500*time.Millisecond {
				t.Logf("%s: %v", what, took.Round(time.Millisecond))
			}
			c.learn(resp)
		}
		usual := func(key kmsg.Key) kmsg.Request {
			req := key.Request()
			c.fill(req, 0)
			req.SetVersion(w.versions[key.Int16()][1])
			w.spare(req)
			return req
		}
		for _, key := range slices.Compact(slices.Clone(role.requests)) {
			for _, path := range listsOf(reflect.TypeOf(key.Request()), nil) {
				for _, different := range []bool{false, true} {
					c.begin()
					c.group += fmt.Sprint("-", r.Int()) // nobody else is in it, so nothing waits
					c.instance = "i"
					if key != role.requests[0] {
						send(usual(role.requests[0]), "the first request")
					}
					req := usual(key)
					name := lengthen(reflect.ValueOf(req), path, different)
					send(req, fmt.Sprintf("%s%s, different: %v", key.Name(), name, different))
				}
			}
		}
	}
	loaded(t, n)
	noBugs(t, n)
}

// listsOf returns the field indexes that lead to each list in a message.
func listsOf(t reflect.Type, path []int) (all [][]int) {
	switch t.Kind() {
	case reflect.Pointer:
		return listsOf(t.Elem(), path)
	case reflect.Slice:
		if t.Elem().Kind() != reflect.Uint8 {
			return append(listsOf(t.Elem(), path), path)
		}
	case reflect.Struct:
		for i := range t.NumField() {
			all = append(all, listsOf(t.Field(i).Type, append(slices.Clip(path), i))...)
		}
	}
	return all
}

// lengthen repeats the first element of the list at path, and returns the list's name.
func lengthen(v reflect.Value, path []int, different bool) string {
	switch {
	case v.Kind() == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return lengthen(v.Elem(), path, different)
	case v.Kind() == reflect.Struct:
		return "." + v.Type().Field(path[0]).Name + lengthen(v.Field(path[0]), path[1:], different)
	case v.Len() == 0:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	}
	if len(path) > 0 {
		return lengthen(v.Index(0), path, different)
	}
	list := reflect.MakeSlice(v.Type(), *listLength, *listLength)
	for i := range *listLength {
		list.Index(i).Set(v.Index(0))
		if different {
			vary(list.Index(i), *listLength-1-i) // sorted lists find the descending order hardest
		}
	}
	v.Set(list)
	return ""
}

// vary makes the first field of a list's element depend on n. For 0, it stays as it is.
func vary(v reflect.Value, n int) {
	switch {
	case n == 0:
	case v.Kind() == reflect.Struct:
		vary(v.Field(0), n)
		if id := v.FieldByName("TopicID"); id.IsValid() {
			vary(id, n)
		}
		if name := v.FieldByName("ResourceName"); name.IsValid() {
			vary(name, n)
		}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.ValueOf(new(fmt.Sprintf("!%07d", n))))
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprintf("!%07d", n)) // no topic can have this name, so none is created
	case v.Kind() == reflect.Array:
		var id [16]byte
		binary.BigEndian.PutUint64(id[:], uint64(n))
		v.Set(reflect.ValueOf(id).Convert(v.Type()))
	case v.CanInt() && v.Type().Bits() > 8:
		v.SetInt(int64(n))
	}
}
