package sim

// This file does the work of package backuploop, and has a store that fails.

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

// toolRuntime implements backup.Runtime with tasks.
type toolRuntime struct {
	d     director
	ahead time.Duration // its clock's
}

func (r toolRuntime) Now() time.Time        { return r.d.Now.Add(r.ahead) }
func (r toolRuntime) Sleep(d time.Duration) { r.d.sleep(d) }

func (r toolRuntime) Go(f func()) (wait func()) {
	done, wake := false, func() {}
	r.d.begin(func() {
		f()
		done = true
		wake()
	})
	return func() {
		if !done {
			r.d.wait(func(w func()) { wake = w })
		}
	}
}

// instantRuntime lets a check read the store between two events.
type instantRuntime struct{ toolRuntime }

func (instantRuntime) Go(f func()) (wait func()) { return f }

// backupProcess is one highwater backup. It is that command's network, store and log.
type backupProcess struct {
	toolRuntime
	s      *backupScript
	name   string
	ctx    context.Context
	kill   func()
	frozen time.Time // until then, its requests wait
	idle   map[*raftNode][]*client
}

func (p *backupProcess) store() archive.Options {
	return archive.Options{Bucket: p, Prefix: backupPrefix, Key: p.s.key, Runtime: p}
}

func (p *backupProcess) Info(msg string, args ...any) {
	p.s.Log("backup %s: %s %v", p.name, msg, args)
	p.s.east.c.Stats[msg]++
}

func (p *backupProcess) Warn(msg string, args ...any) {
	p.Info(msg, args...)
	require(!strings.Contains(msg, "missing"), "B7: %s %v", msg, args)
	require(p.s.storeFails || p.s.brokersFail || p.s.crashes || p.s.rivals || p.s.unreadable != nil, "B7: a warning without a fault: %s %v", msg, args)
}

// step comes before each request. It may end or freeze the process.
func (p *backupProcess) step(oneIn int) error {
	if s := p.s; s.crashes && s.oneIn(oneIn) && s.strikes("backup") {
		if s.oneIn(2) {
			s.east.c.Stats["backups killed"]++
			p.kill()
		} else {
			p.frozen = s.Now.Add(s.upTo(8 * time.Second))
		}
	}
	if p.frozen.After(p.s.Now) {
		p.Sleep(p.frozen.Sub(p.s.Now))
	}
	return p.ctx.Err()
}

func (p *backupProcess) Request(address string, req kmsg.Request, timeout time.Duration) (kmsg.Response, error) {
	s := p.s
	if err := p.step(400); err != nil {
		return nil, err
	}
	if notesEnds := req.Key() == kmsg.ListOffsets.Int16(); s.slowRequests && (s.oneIn(50) || (notesEnds && s.oneIn(4))) {
		p.Sleep(s.upTo(500 * time.Millisecond))
	}
	if fetch, ok := req.(*kmsg.FetchRequest); ok {
		fetch.MaxBytes = s.fetchBytes
		withinTable := func(t kmsg.FetchRequestTopic) bool { return t.Topic == table && t.Partitions[0].FetchOffset > 0 }
		if slices.ContainsFunc(fetch.Topics, withinTable) && !s.ending && s.oneIn(15) {
			s.eraseKeys()
		}
	}
	if configs, ok := req.(*kmsg.DescribeConfigsRequest); ok {
		for i := range configs.Resources { // all keys would take a tenth of the run's time
			configs.Resources[i].ConfigNames = []string{policyKey, "delete.retention.ms", "retention.ms", "retention.bytes"}
		}
	}
	n := s.east.brokers[slices.IndexFunc(s.east.brokers, func(n *raftNode) bool { return n.address() == address })]
	k := n.visitor()
	if idle := p.idle[n]; len(idle) > 0 {
		k, p.idle[n] = idle[0], idle[1:]
	}
	resp, err := s.request(k, req, min(timeout, 2*time.Second))
	p.idle[n] = append(p.idle[n], k)
	if fetched, ok := resp.(*kmsg.FetchResponse); ok && s.unreadable != nil {
		s.spoil(fetched)
	}
	return resp, err
}

// call lets a request to the store take time. It may fail before or after its effect, and a change
// may also take effect long after its failure.
func (p *backupProcess) call(changes bool, effect func(context.Context) error) error {
	s, ctx := p.s, context.Background()
	if err := p.step(150); err != nil {
		return err
	}
	p.Sleep(s.upTo(40 * time.Millisecond))
	if s.storeFails && s.oneIn(300) && s.strikes("store-outage") {
		s.outage = s.Now.Add(s.upTo(4 * time.Second))
	}
	fails := s.storeFails && (s.Now.Before(s.outage) || s.oneIn(40))
	if !fails {
		return effect(ctx)
	}
	if changes && s.oneIn(2) {
		s.After(s.upTo(10*time.Second), func() { must(effect(ctx)) })
	}
	if s.oneIn(5) { // it isn't repeated
		return objstore.ErrRefused
	}
	return objstoretest.ErrInjected
}

func (p *backupProcess) Put(_ context.Context, key string, content io.Reader) error {
	b, err := io.ReadAll(content)
	must(err)
	first, again := p.s.written[key]
	require(!again || bytes.Equal(b, first), "B5: %s has changed", key)
	p.s.written[key] = b
	return p.call(true, func(ctx context.Context) error { return p.s.bucket.Put(ctx, key, objstore.Bytes(b)) })
}

func (p *backupProcess) Delete(_ context.Context, key string) error {
	require(p.name == "expire", "B5: a run deletes %s", key)
	return p.call(true, func(ctx context.Context) error { return p.s.bucket.Delete(ctx, key) })
}

func (p *backupProcess) Read(_ context.Context, key string, position int64, into []byte) error {
	return p.call(false, func(ctx context.Context) error { return p.s.bucket.Read(ctx, key, position, into) })
}

func (p *backupProcess) ReadAll(_ context.Context, key string, limit int64) (b []byte, _ error) {
	err := p.call(false, func(ctx context.Context) (err error) {
		b, err = p.s.bucket.ReadAll(ctx, key, limit)
		return err
	})
	return b, err
}

func (p *backupProcess) List(_ context.Context, prefix string, each func(objstore.Object)) error {
	return p.call(false, func(ctx context.Context) error { return p.s.bucket.List(ctx, prefix, each) })
}
