//go:build integration

package oldclients

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// conversation sends requests to one node, and writes its answers down.
type conversation struct {
	*cluster
	t       *testing.T
	login   string   // the PLAIN token with which each connection logs in, if any
	varying []string // names of the fields that differ from run to run
	lines   []string
}

// ask sends a request, and notes the answer. It returns nil if the node closes the connection.
func (c *conversation) ask(what string, req kmsg.Request) kmsg.Response {
	resp := c.call(req)
	answer := "closed"
	if resp != nil {
		answer = c.show(reflect.ValueOf(resp))
	}
	c.lines = append(c.lines, fmt.Sprintf("%s, %s: %s", nameOf(req.Key(), req.GetVersion()), what, answer))
	return resp
}

func nameOf(key, version int16) string { return fmt.Sprint(kmsg.NameForKey(key), " ", version) }

// call sends a request on a new connection. A login uses SaslHandshake 0, and so a bare token.
func (c *conversation) call(req kmsg.Request) kmsg.Response {
	addr := c.Nodes[0].Addr()
	if c.login != "" {
		addr = c.logins[0]
	}
	conn, err := net.Dial("tcp", addr)
	must.Succeed(c.t, err)
	defer conn.Close()
	must.Succeed(c.t, conn.SetDeadline(time.Now().Add(wait.Patience)))
	frames := kmsg.NewRequestFormatter(kmsg.FormatterClientID("old"))
	if c.login != "" {
		c.exchange(conn, frames.AppendRequest(nil, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}, 1))
		c.exchange(conn, appendBytes(nil, []byte(c.login)))
	}
	body := c.exchange(conn, frames.AppendRequest(nil, req, 2))
	if body == nil {
		return nil
	}
	resp := req.ResponseKind()
	must.Succeed(c.t, resp.ReadFrom(body[4:]))
	if extra := len(body) - 4 - len(resp.AppendTo(nil)); extra != 0 {
		c.t.Errorf("the response to %s has %d bytes too many", nameOf(req.Key(), req.GetVersion()), extra)
	}
	return resp
}

// exchange returns the body of the next frame, or nil if the connection is closed.
func (c *conversation) exchange(conn net.Conn, frame []byte) []byte {
	var size uint32
	_, err := conn.Write(frame)
	if err == nil {
		err = binary.Read(conn, binary.BigEndian, &size)
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	must.Succeed(c.t, err)
	body := make([]byte, size)
	_, err = io.ReadFull(conn, body)
	must.Succeed(c.t, err)
	return body
}

// show prints a value without the fields that have their default. Kafka's lists of structures come
// from hash maps, so it sorts them.
func (c *conversation) show(v reflect.Value) string {
	var parts []string
	switch v = reflect.Indirect(v); v.Kind() {
	case reflect.Struct:
		return "{" + strings.Join(c.showFields(v), " ") + "}"
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, c.show(v.Index(i)))
		}
		if v.Type().Elem().Kind() == reflect.Struct {
			slices.Sort(parts)
		}
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.String:
		return fmt.Sprintf("%q", strings.ReplaceAll(v.String(), c.Nodes[0].Data(), "DATA"))
	default:
		return fmt.Sprint(v)
	}
}

func (c *conversation) showFields(v reflect.Value) (parts []string) {
	defaults := reflect.New(v.Type())
	defaults.Interface().(interface{ Default() }).Default()
	for i := range v.NumField() {
		name, field := v.Type().Field(i).Name, v.Field(i)
		switch {
		case name == "RecordBatches": // after some errors, Kafka 3.9 sends null for no records
			parts = append(parts, name+":"+showRecords(c.t, field.Bytes()))
		case name == "Version" || reflect.DeepEqual(field.Interface(), defaults.Elem().Field(i).Interface()):
		case slices.Contains(c.varying, name):
			parts = append(parts, name+":*")
		default:
			parts = append(parts, name+":"+c.show(field))
		}
	}
	return parts
}
