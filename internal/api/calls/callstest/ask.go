package callstest

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/api/calls"
)

// Ask is the call's Ask. A nil query stands for an empty one.
func Ask(c calls.Any, send func(kmsg.Request) (kmsg.Response, error), query any) (answer any, _ error) {
	ask := reflect.ValueOf(c).MethodByName("Ask")
	q := reflect.ValueOf(query)
	switch kind := ask.Type().In(1); {
	case query != nil:
	case kind.Kind() == reflect.Pointer:
		q = reflect.New(kind.Elem())
	default:
		q = reflect.Zero(kind)
	}
	out := ask.Call([]reflect.Value{reflect.ValueOf(send), q})
	err, _ := out[1].Interface().(error)
	return out[0].Interface(), err
}

// Tags returns the tagged fields of a request or a response.
func Tags(message any) *kmsg.Tags {
	return reflect.ValueOf(message).Elem().FieldByName("UnknownTags").Addr().Interface().(*kmsg.Tags)
}
