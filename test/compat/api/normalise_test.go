//go:build integration

package api

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// moment lists the fields that depend on timing or on the length of the metadata log. The
// comparison only checks whether they are set.
var moment = map[string]bool{
	"BrokerEpoch": true, "SessionID": true, "FinalizedFeaturesEpoch": true, "LastFetchTimestamp": true, "LastCaughtUpTimestamp": true, "ProducerID": true,
}

// quorum lists additional fields that are treated this way only in DescribeQuorum.
var quorum = map[string]bool{"LeaderEpoch": true, "HighWatermark": true, "LogEndOffset": true}

// inOrder lists the structs whose order in a list is significant. Lists of other structs with a
// name or an ID are sorted because Kafka returns them in hash table order.
var inOrder = map[string]bool{"FetchResponseTopic": true, "FetchResponseTopicPartition": true, "DescribeConfigsResponseResourceConfigConfigSynonym": true}

// sortKey returns the key for sorting a list's elements, or "" if the list keeps its order.
func sortKey(m map[string]any) string {
	var b strings.Builder
	for _, field := range []string{"Topic", "TopicID", "ResourceType", "ResourceName", "Name", "Partition"} {
		if x, ok := m[field]; ok {
			if p, ok := x.(*string); ok && p != nil {
				x = *p
			}
			fmt.Fprint(&b, field, x, "|")
		}
	}
	return b.String()
}

// normalise converts a response to a form that is the same in every run. Topic IDs become topic
// names, and values that depend on timing become "#".
func (s *scene) normalise(a kmsg.Response) any {
	s.learn(reflect.ValueOf(a))
	return s.plain(reflect.ValueOf(a).Elem(), a)
}

// learn stores the IDs of all topics in a response.
func (s *scene) learn(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			s.learn(v.Elem())
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Struct {
			for i := range v.Len() {
				s.learn(v.Index(i))
			}
		}
	case reflect.Struct:
		name, id := v.FieldByName("Topic"), v.FieldByName("TopicID")
		if name.IsValid() && id.IsValid() {
			if name.Kind() == reflect.Pointer {
				name = name.Elem()
			}
			if name.IsValid() && name.String() != "" && !id.IsZero() {
				s.topics[id.Interface().([16]byte)] = name.String()
				s.ids[name.String()] = id.Interface().([16]byte)
			}
		}
		for i := range v.NumField() {
			s.learn(v.Field(i))
		}
	}
}

func (s *scene) plain(v reflect.Value, a kmsg.Response) any {
	switch v.Kind() {
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return s.plain(v.Elem(), a)
	case reflect.Struct:
		m := map[string]any{}
		for i := range v.NumField() {
			name, f := v.Type().Field(i).Name, v.Field(i)
			switch {
			case name == "Version" || name == "UnknownTags" || name == "ThrottleMillis":
			case name == "ApiKeys": // TestAdvertised checks these
			case name == "Documentation" || name == "ConfigDocumentation":
				// The texts are Kafka's own, so only compare whether there is one.
				m[name] = !f.IsZero() && !f.IsNil() && f.Elem().String() != ""
			case moment[name] || (a.Key() == 55 && quorum[name]):
				m[name] = "#"
				if f.Kind() == reflect.Int32 || f.Kind() == reflect.Int64 {
					if f.Int() < 0 || (f.Int() == 0 && name != "ProducerID") {
						m[name] = f.Int()
					}
				}
			case name == "ReplicaDirectoryID":
				m[name] = !f.IsZero()
			case name == "Host" || (name == "Topic" && f.Kind() == reflect.String):
				m[name] = f.String()
			case name == "LogAppendTime" || name == "Timestamp":
				m[name] = s.stamp(f)
			default:
				m[name] = s.plain(f, a)
			}
		}
		return m
	case reflect.Slice:
		if v.IsNil() {
			return nil
		}
		if v.Type().Elem().Kind() == reflect.Uint8 {
			b := v.Bytes()
			if len(b) > 400 {
				return fmt.Sprintf("%d bytes, sha256 %x", len(b), sha256.Sum256(b))
			}
			return hex.EncodeToString(b)
		}
		out := []any{}
		for i := range v.Len() {
			out = append(out, s.plain(v.Index(i), a))
		}
		if !inOrder[v.Type().Elem().Name()] {
			slices.SortStableFunc(out, func(a, b any) int {
				m, ok1 := a.(map[string]any)
				n, ok2 := b.(map[string]any)
				if !ok1 || !ok2 {
					return 0
				}
				return strings.Compare(sortKey(m), sortKey(n))
			})
		}
		return out
	case reflect.Array: // a UUID
		id := v.Interface().([16]byte)
		switch name, known := s.topics[id]; {
		case id == [16]byte{}:
			return ""
		case known:
			return "id of " + name
		case id == unknownID:
			return "the unknown id"
		}
		return "an id"
	case reflect.String:
		return s.places(v.String())
	case reflect.Int32, reflect.Uint16:
		n := fmt.Sprint(v.Interface())
		if strings.HasSuffix(s.node.Addr(), ":"+n) {
			return "port of the broker"
		}
		if strings.HasSuffix(s.node.Controller(), ":"+n) {
			return "port of the controller"
		}
	}
	return v.Interface()
}

func (s *scene) places(x string) string {
	for id, name := range s.topics {
		x = strings.ReplaceAll(x, uuid(id), "{id of "+name+"}")
	}
	return places(s.node, x)
}

// stamp returns "now" for a timestamp within an hour of the current time, and other timestamps
// unchanged.
func (s *scene) stamp(f reflect.Value) any {
	if t := time.UnixMilli(f.Int()); time.Since(t).Abs() < time.Hour {
		return "now"
	}
	return f.Int()
}

const base64url = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// uuid formats an ID like Kafka.
func uuid(id [16]byte) string {
	var b strings.Builder
	for i := 0; i < 16*8; i += 6 {
		n := 0
		for j := i; j < i+6; j++ {
			n <<= 1
			if j < 128 && id[j/8]&(0x80>>(j%8)) != 0 {
				n |= 1
			}
		}
		b.WriteByte(base64url[n])
	}
	return b.String()
}
