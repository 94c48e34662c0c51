package client

// This file sends requests to the coordinators of many groups or transactional ids. The number of
// round trips follows neither the keys nor the brokers.

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
)

// Coordinator is the broker that coordinates a group or a transactional id.
type Coordinator struct {
	ID   int32
	Host string
	Port int32
}

// CoordinatorCall is a question to coordinators, with an answer of type T for each key.
type CoordinatorCall[T any] struct {
	Name string // in the AdminClient's errors
	Kind int8   // of the keys: 0 for groups, 1 for transactional ids
	// OneKey is set if the protocol takes only one key in a request.
	OneKey  bool
	Request func(keys []string) kmsg.Request
	// Read passes on the answers in a response. A key without one is asked about again: old
	// versions of some requests carry only the first.
	Read func(keys []string, resp kmsg.Response, answer func(key string, value T, err error))
}

// Answer is what a coordinator has said about one key.
type Answer[T any] struct {
	Value T
	Node  Coordinator
	Err   error
}

// keysPerRound bounds the requests and their responses, and the work within one timeout.
const keysPerRound = 2000

// Ask returns an answer for each key. It follows coordinators that move.
func (c CoordinatorCall[T]) Ask(a *Admin, keys ...string) map[string]Answer[T] {
	answers := make(map[string]Answer[T], len(keys))
	for some := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(keys))), keysPerRound) {
		r := &coordinatorRound[T]{call: c, admin: a, finder: &anyNode{a: a}, open: slices.Clone(some), answers: answers}
		_, err := a.try(c.Name, a.Timeout, func(ctx context.Context) (kmsg.Response, error) { return nil, r.attempt(ctx) })
		for _, key := range r.open {
			answers[key] = Answer[T]{Err: err}
		}
	}
	return answers
}

// coordinatorRound is the state of a call for some keys.
type coordinatorRound[T any] struct {
	call    CoordinatorCall[T]
	admin   *Admin
	finder  *anyNode
	open    []string // the keys without an answer
	answers map[string]Answer[T]
	retry   error // why the current attempt has left a key open
}

// attempt returns nil once all keys have their answers.
func (r *coordinatorRound[T]) attempt(ctx context.Context) error {
	for r.retry = nil; len(r.open) > 0 && r.retry == nil; {
		asked := len(r.open)
		byNode, err := r.find(ctx)
		if err != nil {
			return err
		}
		r.send(ctx, byNode)
		r.open = slices.DeleteFunc(r.open, func(key string) bool { _, done := r.answers[key]; return done })
		if len(r.open) == asked && r.retry == nil {
			return CodeError(kerr.UnknownServerError.Code, nil)
		}
	}
	return r.retry
}

// find returns the open keys by their coordinators.
func (r *coordinatorRound[T]) find(ctx context.Context) (map[Coordinator][]string, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorType, req.CoordinatorKey, req.CoordinatorKeys = r.call.Kind, r.open[0], r.open
	found, err := req.RequestWith(ctx, r.finder)
	if err != nil {
		return nil, err
	}
	r.finder.attempts = 0
	if len(found.Coordinators) == 0 { // before version 4
		found.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{{
			Key: r.open[0], NodeID: found.NodeID, Host: found.Host, Port: found.Port, ErrorCode: found.ErrorCode, ErrorMessage: found.ErrorMessage,
		}}
	}
	byNode := map[Coordinator][]string{}
	for _, c := range found.Coordinators {
		if c.ErrorCode == 0 {
			node := Coordinator{c.NodeID, c.Host, c.Port}
			byNode[node] = append(byNode[node], c.Key)
		} else {
			r.settle(c.Key, Answer[T]{Err: CodeError(c.ErrorCode, c.ErrorMessage)})
		}
	}
	if r.retry != nil {
		r.admin.next++ // another broker may know more
	}
	return byNode, nil
}

func (r *coordinatorRound[T]) send(ctx context.Context, byNode map[Coordinator][]string) {
	type part struct {
		node Coordinator
		keys []string
	}
	var parts []part
	var all []*exchange
	for _, node := range slices.SortedFunc(maps.Keys(byNode), func(a, b Coordinator) int { return cmp.Compare(a.ID, b.ID) }) {
		size := len(byNode[node])
		if r.call.OneKey {
			size = 1
		}
		for keys := range slices.Chunk(byNode[node], size) {
			parts, all = append(parts, part{node, keys}), append(all, &exchange{node: node.ID, req: r.call.Request(keys)})
		}
	}
	r.admin.sendAll(ctx, all)
	for i, x := range all {
		node, keys := parts[i].node, parts[i].keys
		if x.err == nil {
			r.call.Read(keys, x.resp, func(key string, value T, err error) { r.settle(key, Answer[T]{value, node, err}) })
		} else if final := FinalError(x.err); final == nil {
			r.retry = x.err
		} else {
			for _, key := range keys {
				r.settle(key, Answer[T]{Node: node, Err: final})
			}
		}
	}
}

// settle keeps an answer, unless it says that the coordinator must be looked up again.
func (r *coordinatorRound[T]) settle(key string, answer Answer[T]) {
	if code := JavaCode(answer.Err); coordinatorMoved(code) {
		r.retry = notReady{code}
	} else {
		r.answers[key] = answer
	}
}

func coordinatorMoved(code int16) bool {
	return code == kerr.CoordinatorLoadInProgress.Code || code == kerr.CoordinatorNotAvailable.Code || code == kerr.NotCoordinator.Code
}

// GroupCoordinator sends a request to a group's coordinator. codeOf returns the response's error
// code, which may indicate that the group has moved to another coordinator.
func (a *Admin) GroupCoordinator(call, group string, req kmsg.Request, codeOf func(kmsg.Response) int16) (kmsg.Response, Coordinator, error) {
	return a.CoordinatorOf(call, 0, group, req, codeOf)
}

// CoordinatorOf is like GroupCoordinator, but for any kind of key.
func (a *Admin) CoordinatorOf(call string, kind int8, key string, req kmsg.Request, codeOf func(kmsg.Response) int16) (kmsg.Response, Coordinator, error) {
	answer := CoordinatorCall[kmsg.Response]{
		Name: call, Kind: kind,
		Request: func([]string) kmsg.Request { return req },
		Read: func(_ []string, resp kmsg.Response, answer func(string, kmsg.Response, error)) {
			if code := codeOf(resp); coordinatorMoved(code) {
				answer(key, nil, CodeError(code, nil))
			} else {
				answer(key, resp, nil)
			}
		},
	}.Ask(a, key)[key]
	return answer.Value, answer.Node, answer.Err
}
