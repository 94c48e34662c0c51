package api

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/coordinator"
	"github.com/highwater/highwater/internal/coordinator/coordinatortest"
	"github.com/highwater/highwater/internal/coordinator/group"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/effort"
)

// TestRandomCoordinatorRequests sends requests with random fields, many of them invalid. Each one
// should get a response that a client can decode, and none should crash the process.
func TestRandomCoordinatorRequests(t *testing.T) {
	for seed := range effort.Seeds[uint64](20) {
		b := newBank(t)
		b.enableGroupProtocols()
		b.world.ShareStates = newStartOffsets()
		ids := byte(0)
		b.groups.Runner = coordinatortest.New(t, schema.LogGroup, b.set.Image(), func() *group.Shard {
			return group.New(group.Options{Config: b.world.Config, NewID: func() kafka.UUID { ids++; return kafka.UUID{ids} }})
		})
		groups := &Groups{Broker: b.world.Broker, Shards: patient{b.groups}}
		routes := append(groups.Routes(), b.Routes()...)
		f := filler{rand.New(rand.NewPCG(seed, 5)), []string{"", "m"}}
		for range 1500 {
			route := routes[f.r.IntN(len(routes))]
			req := kmsg.RequestForKey(route.Key)
			f.fill(reflect.ValueOf(req).Elem(), "")
			a := schema.LookupAPI(route.Key)
			req.SetVersion(a.Oldest() + int16(f.r.IntN(int(a.Max-a.Oldest())+1)))
			func() {
				defer func() {
					if p := recover(); p != nil {
						t.Fatalf("seed %d: %T version %d: %v\n%+v", seed, req, req.GetVersion(), p, req)
					}
				}()
				r, p := b.begin(route.Handle, req)
				if p != nil && p.Resume == nil && p.Deadline.IsZero() {
					if done, _ := p.Done(); !done {
						return // it is waiting for other members
					}
				}
				finish(r, p)
				if r.Response.Fail == nil {
					id := reflect.ValueOf(answer(t, r, req.ResponseKind())).Elem().FieldByName("MemberID")
					if id.Kind() == reflect.Pointer {
						id = id.Elem()
					}
					if id.IsValid() && id.String() != "" {
						f.members = append(f.members, id.String())
					}
				}
			}()
			if f.r.IntN(10) == 0 {
				d := time.Duration(f.r.IntN(20)) * time.Second
				b.groups.Wait(d)
				b.txns.Wait(d)
			}
		}
	}
}

// patient is a shard that may respond later.
type patient struct{ *alone[*group.Shard] }

func (p patient) Do(_ int32, op func(s *group.Shard, now time.Time, call coordinator.Call) coordinator.Result, done func(kmsg.Response, error)) {
	if c := p.Runner.Do(op); c.Done {
		done(c.Response, c.Err)
	}
}

type filler struct {
	r       *rand.Rand
	members []string // member IDs that the groups have assigned
}

// fill sets every field of a request to one of a small number of values so that fields often match.
func (f filler) fill(v reflect.Value, name string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if n := v.Type().Field(i).Name; v.Field(i).CanSet() && n != "UnknownTags" && n != "Version" {
				f.fill(v.Field(i), n)
			}
		}
	case reflect.Pointer:
		if f.r.IntN(2) == 0 {
			v.Set(reflect.New(v.Type().Elem()))
			f.fill(v.Elem(), name)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte("\x00\x00\x00\x00\x00\x01\x00\x01a\xff\xff\xff\xff")[:f.r.IntN(14)])
			return
		}
		n := f.r.IntN(3)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			f.fill(v.Index(i), name)
		}
	case reflect.Array:
		v.Set(reflect.ValueOf(topicID(f.r.IntN(3))).Convert(v.Type()))
	case reflect.String:
		if name == "MemberID" {
			v.SetString(f.members[max(0, len(f.members)-1-f.r.IntN(4))])
			return
		}
		values := []string{"", "a", "a", "x", "consumer", kafka.ConsumerOffsetsTopic, fmt.Sprintf("%x", f.r.IntN(3))}
		v.SetString(values[f.r.IntN(len(values))])
	case reflect.Bool:
		v.SetBool(f.r.IntN(2) == 0)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		values := []int64{-2, -1, 0, 0, 1, 1, 2, 100}
		if v.Kind() == reflect.Int64 {
			values = append(values, 1001, 1002, 1<<63-1, -1<<63)
		}
		if v.Kind() == reflect.Int32 {
			values = append(values, 10_000, 10_000, 1<<31-1, -1<<31)
		}
		v.SetInt(values[f.r.IntN(len(values))])
	}
}
