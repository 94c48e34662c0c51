package server

// This file writes the log of all requests (kafka.request.logger), from the traces of slow.go.

import (
	"fmt"
	"log/slog"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/transport/rpc"
)

const (
	maxDescribed   = 2 << 20 // a larger message isn't decoded for the log
	maxDescription = 2 << 10
	notDescribed   = "(not shown)"
)

// secretStrings names the strings that may contain a secret: a config's value, and an error that
// quotes one. All other credentials, all records and the contents of an Envelope are byte arrays,
// which are never shown. Nor are unknown tagged fields.
var secretStrings = map[string]bool{"Value": true, "ErrorMessage": true, "AcknowledgeErrorMessage": true}

func (s *Server) logsRequests() bool {
	return s.cfg.RequestLevel != nil && s.cfg.RequestLevel.Level() <= slog.LevelDebug
}

func describeRequest(r *rpc.Request) string {
	req := kmsg.RequestForKey(r.Key)
	if req == nil || len(r.Body) > maxDescribed {
		return notDescribed
	}
	req.SetVersion(r.Version)
	if schema.ReadRequest(req, r.Body) != nil {
		return notDescribed
	}
	return describeMessage(req)
}

func describeResponse(r *rpc.Request) string {
	resp, out := kmsg.ResponseForKey(r.Key), &r.Response
	if out.None || out.Fail != nil {
		return "(none)"
	}
	if resp == nil || out.Len() > maxDescribed {
		return notDescribed
	}
	// Zeros stand for the ranges of files, so that the disk isn't read.
	body, at := make([]byte, 0, out.Len()), 0
	for _, p := range out.Parts {
		body, at = append(body, out.Buf[at:p.At]...), p.At
		body = body[:len(body)+p.Len()]
	}
	resp.SetVersion(r.Version)
	if schema.ReadResponse(resp, append(body, out.Buf[at:]...)) != nil {
		return notDescribed
	}
	return describeMessage(resp)
}

func describeMessage(m any) string {
	text := appendValue(nil, "", reflect.ValueOf(m))
	if len(text) >= maxDescription {
		text = append(text, "…"...)
	}
	return string(text)
}

// appendValue appends the value of a field. It stops soon after maxDescription.
func appendValue(dst []byte, field string, v reflect.Value) []byte {
	v = reflect.Indirect(v)
	isBytes := v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
	switch {
	case !v.IsValid():
		return append(dst, "null"...)
	case isBytes && (field == "Records" || field == "RecordBatches"):
		return fmt.Appendf(dst, "(%d bytes)", v.Len())
	case isBytes, v.Kind() == reflect.String && secretStrings[field]:
		return append(dst, "[hidden]"...)
	case v.Kind() == reflect.String:
		return fmt.Appendf(dst, "%.256q", v.String())
	case v.Kind() == reflect.Slice:
		dst = append(dst, '[')
		for i := 0; i < v.Len() && len(dst) < maxDescription; i++ {
			dst = appendValue(separate(dst), field, v.Index(i))
		}
		return append(dst, ']')
	case v.Kind() == reflect.Struct:
		return appendFields(dst, v)
	case field == "ErrorCode":
		if e, ok := kerr.ForCode(int16(v.Int())).(*kerr.Error); ok {
			return append(dst, e.Name...)
		}
	}
	if id, ok := v.Interface().([16]byte); ok {
		return append(dst, kafka.UUID(id).String()...)
	}
	return fmt.Append(dst, v.Interface())
}

// appendFields leaves out the fields that are null or empty.
func appendFields(dst []byte, v reflect.Value) []byte {
	dst = append(dst, '{')
	for i := 0; i < v.NumField() && len(dst) < maxDescription; i++ {
		f, value := v.Type().Field(i), v.Field(i)
		isScalar := value.CanInt() || value.CanFloat() || value.Kind() == reflect.Bool
		if f.IsExported() && f.Name != "UnknownTags" && f.Name != "Version" && (isScalar || !value.IsZero()) {
			dst = appendValue(append(separate(dst), f.Name+":"...), f.Name, value)
		}
	}
	return append(dst, '}')
}

func separate(dst []byte) []byte {
	if last := dst[len(dst)-1]; last == '{' || last == '[' {
		return dst
	}
	return append(dst, ',')
}
