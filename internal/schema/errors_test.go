package schema

import (
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// TestErrorResponse encodes and decodes the response of each API at each version, and checks that
// it contains the error.
func TestErrorResponse(t *testing.T) {
	f := func(req kmsg.Request, codes func(kmsg.Response) []int16, want int) {
		t.Helper()
		api := APIs[req.Key()]
		for v := api.Oldest(); v <= api.Max; v++ {
			req.SetVersion(v)
			resp := req.ResponseKind()
			if err := ReadResponse(resp, AppendMessage(nil, ErrorResponse(req, kerr.NotController))); err != nil {
				t.Errorf("%s %d: %v", api.Name, v, err)
				continue
			}
			got := codes(resp)
			for _, c := range got {
				if c != kerr.NotController.Code {
					t.Errorf("%s %d: error codes %v", api.Name, v, got)
				}
			}
			if len(got) != want {
				t.Errorf("%s %d: error codes %v", api.Name, v, got)
			}
		}
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "a"}, {Topic: "b"}}
	f(create, func(m kmsg.Response) (out []int16) {
		for _, t := range m.(*kmsg.CreateTopicsResponse).Topics {
			out = append(out, t.ErrorCode)
		}
		return out
	}, 2)
	elect := kmsg.NewPtrElectLeadersRequest()
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: "a", Partitions: []int32{0, 1}}}
	f(elect, func(m kmsg.Response) (out []int16) {
		resp := m.(*kmsg.ElectLeadersResponse)
		for _, p := range resp.Topics[0].Partitions {
			out = append(out, p.ErrorCode)
		}
		if resp.Version > 0 { // version 0 has no error code for the whole response
			out = append(out, resp.ErrorCode)
		}
		return out[:2]
	}, 2)
	whole := func(m kmsg.Response) []int16 { return []int16{ErrorCode(m)} }
	f(kmsg.NewPtrBrokerHeartbeatRequest(), whole, 1)
	f(kmsg.NewPtrAlterPartitionRequest(), whole, 1)
	f(kmsg.NewPtrDescribeQuorumRequest(), whole, 1)

	if resp := ErrorResponse(kmsg.NewPtrFetchRequest(), kerr.NotController); resp != nil {
		t.Errorf("%+v", resp)
	}
	if c := ErrorCode(kmsg.NewPtrCreateTopicsResponse()); c != 0 {
		t.Errorf("a response without a code for the whole has %d", c)
	}
}

// TestErrorResponseInEveryVersion fills each request with lists of two elements. In every version,
// the response should be well-formed and contain the error.
func TestErrorResponseInEveryVersion(t *testing.T) {
	answered := 0
	for key := range int16(MaxAPIKey + 1) {
		api, req := LookupAPI(key), kmsg.RequestForKey(key)
		if api == nil || req == nil || ErrorResponse(req, kerr.NotController) == nil {
			continue
		}
		answered++
		for v := api.Oldest(); v <= api.Max; v++ {
			req := kmsg.RequestForKey(key)
			fill(reflect.ValueOf(req).Elem(), 1)
			req.SetVersion(v)
			resp := req.ResponseKind()
			if err := ReadResponse(resp, AppendMessage(nil, ErrorResponse(req, kerr.NotController))); err != nil {
				t.Errorf("%s %d: %v", api.Name, v, err)
				continue
			}
			codes := map[int16]int{}
			errorCodes(reflect.ValueOf(resp).Elem(), codes)
			if codes[kerr.NotController.Code] == 0 {
				t.Errorf("%s %d: the response has no error: %+v", api.Name, v, resp)
			}
		}
	}
	if answered < 25 {
		t.Errorf("only %d APIs", answered)
	}
}

// fill adds two elements to each list and a name to each string. The nth element of a list has
// different names from the first.
func fill(v reflect.Value, n int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.CanSet() && v.Type().Field(i).Name != "UnknownTags" && v.Type().Field(i).Name != "Version" {
				fill(f, n)
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range 2 {
			fill(v.Index(i), i+1)
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), n)
	case reflect.String:
		v.SetString(strings.Repeat("a", n))
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(int64(n))
	}
}

// errorCodes counts the values of all fields called ErrorCode.
func errorCodes(v reflect.Value, codes map[int16]int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name == "ErrorCode" {
				codes[int16(v.Field(i).Int())]++
			} else if v.Type().Field(i).IsExported() {
				errorCodes(v.Field(i), codes)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			errorCodes(v.Index(i), codes)
		}
	}
}
