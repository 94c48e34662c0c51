package overload

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

// Bed owns the nodes, models and clients of one scenario. As in a test, a step that fails ends its
// goroutine. The others then end at their next step.
type Bed struct {
	side    peer.Options
	machine sync.Locker
	dir     string
	nodes   []peer.Node

	ctx     context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
	closers []func() error // only the scenario's own goroutine adds to them
}

var errFinished = errors.New("the scenario has finished")

// Prepare builds Highwater, and then calls rig.Isolate. Call it first.
func Prepare() error {
	binary, err := peer.Binary()
	if err != nil {
		return err
	}
	if err := os.Setenv("HIGHWATER_BINARY", binary); err != nil {
		return err
	}
	return rig.Isolate()
}

// Run runs a scenario with a side's Software and Binary, and removes all that it has created. It
// holds machine except while the scenario only lets minutes pass.
func Run(side peer.Options, machine sync.Locker, scenario func(*Bed)) error {
	machine.Lock()
	defer machine.Unlock()
	dir, err := os.MkdirTemp("", "highwater-scale-")
	if err != nil {
		return err
	}
	b := &Bed{side: side, machine: machine, dir: dir}
	b.ctx, b.end = context.WithCancelCause(context.Background())
	b.running.Go(func() {
		defer b.end(errFinished)
		scenario(b)
	})
	b.running.Wait()
	if cause := context.Cause(b.ctx); cause != errFinished {
		err = cause
		for _, n := range b.nodes {
			out := n.Output()
			err = fmt.Errorf("%w\nnode %d printed:\n%s", err, n.ID(), out[max(0, len(out)-1500):])
		}
	}
	for _, closer := range slices.Backward(b.closers) {
		err = errors.Join(err, closer())
	}
	return errors.Join(err, os.RemoveAll(dir))
}

func (b *Bed) check(err error) {
	if err != nil {
		b.end(err)
	}
	if b.ctx.Err() != nil {
		runtime.Goexit()
	}
}

func (b *Bed) failf(format string, args ...any) { b.check(fmt.Errorf(format, args...)) }

// pass lets time pass, as a part of a load or of a measurement.
func (b *Bed) pass(d time.Duration) {
	select {
	case <-time.After(d):
	case <-b.ctx.Done():
		runtime.Goexit()
	}
}

// idle lets other scenarios use the machine during f.
func (b *Bed) idle(f func()) {
	b.machine.Unlock()
	defer b.machine.Lock()
	f()
}

// await waits until attempt returns nil.
func (b *Bed) await(what string, attempt func() error) {
	if err := wait.Poll(func() error { b.check(nil); return attempt() }); err != nil {
		b.failf("waited in vain for %s: %w", what, err)
	}
}

// volume must be called before the cluster is created, so that the nodes end first.
func (b *Bed) volume() *rig.Volume {
	v, err := rig.NewVolume(8 << 30)
	b.check(err)
	b.closers = append(b.closers, v.Close)
	return v
}

func (b *Bed) link() *rig.Link {
	l, err := rig.NewLink()
	b.check(err)
	b.closers = append(b.closers, l.Close)
	return l
}

func (b *Bed) group() *rig.Group {
	g, err := rig.NewGroup()
	b.check(err)
	b.closers = append(b.closers, g.Close)
	return g
}

// frozen runs f while a volume is frozen. It thaws after a failure too, or no node could be killed.
func (b *Bed) frozen(v *rig.Volume, f func()) {
	defer func() { b.check(v.Thaw()) }()
	b.check(v.Freeze())
	f()
}

// Cost is what something took.
type Cost struct {
	Time time.Duration
	rig.Counts
}

func (b *Bed) cost(v *rig.Volume, f func()) Cost {
	before, err := v.Counts()
	b.check(err)
	begin := time.Now()
	f()
	took := time.Since(begin)
	after, err := v.Counts()
	b.check(err)
	return Cost{took, after.Since(before)}
}
