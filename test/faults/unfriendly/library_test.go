//go:build integration

package unfriendly

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
)

// libraryClient is a process that writes and reads with another library. It reports no
// acknowledgements, so a record counts as acknowledged when the process has read it back. It only
// gets new records then.
type libraryClient struct {
	w       *world
	library string // also its topic and its group

	member *peer.Member
	noted  int // how many of the member's values the ledger has

	kills, freezes atomic.Bool // at the next call of misbehave
}

func (w *world) libraryApps(libraries []string) (apps []*application) {
	for _, name := range libraries {
		a := w.newApplication(name, topicKind{mayRepeat: name != "java"}, name)
		w.addUser("app", "--operation Read --operation Write --topic "+name, "--operation Read --group "+name)
		a.clients = []client{&libraryClient{w: w, library: name}}
		apps = append(apps, a)
	}
	return apps
}

func (c *libraryClient) faults() map[string]func() {
	return map[string]func(){
		"killed " + c.library: func() { c.kills.Store(true) },
		"froze " + c.library:  func() { c.freezes.Store(true) },
	}
}

func (c *libraryClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		cmd, err := peer.MemberCommand(c.library, strings.Join(c.w.seeds, ","))
		must.Succeed(c.w.t, err)
		cmd.Env = append(os.Environ(), "MEMBER_CA="+c.w.authority.File)
		c.member, c.noted = peer.StartMember(c.w.t, cmd), 0
		for pass(ctx, time.Second) && c.member.Running() {
			c.observe()
			c.w.write(func() { c.step(ctx) })
		}
		c.member.Kill()
		c.observe()
		if cmd.ProcessState.Exited() {
			c.w.t.Logf("%s %s starts again after: %v\n%s", time.Now().UTC().Format(time.TimeOnly), c.library, cmd.ProcessState, c.member.Complaints())
		}
	}
}

// step has a record written to each partition, and waits until the process has read them.
func (c *libraryClient) step(ctx context.Context) {
	awaited := map[string]*outcome{}
	for p := range int32(partitions) {
		o := new(unknown)
		value := string(c.w.ledger.newRecord(c.library, p, 0, o).Value)
		awaited[value] = o
		_, _ = fmt.Fprintln(c.member.Input, value) // it may have exited
	}
	for len(awaited) > 0 && c.member.Running() && pass(ctx, 100*time.Millisecond) {
		c.misbehave(ctx)
		for _, value := range c.observe() {
			if o := awaited[value]; o != nil {
				c.w.ledger.decide(o, acknowledged)
				delete(awaited, value)
			}
		}
	}
}

// misbehave is called while the process writes and reads. A freeze may outlast its session.
func (c *libraryClient) misbehave(ctx context.Context) {
	if c.freezes.Swap(false) {
		c.member.Signal(syscall.SIGSTOP)
		pass(ctx, clientTimeout/2+rand.N(clientTimeout))
		c.member.Signal(syscall.SIGCONT)
	}
	if c.kills.Swap(false) {
		c.member.Kill()
	}
}

// observe enters the values that the process has read since the last call, and returns them.
func (c *libraryClient) observe() []string {
	values := c.member.Values()[c.noted:]
	c.noted += len(values)
	for _, v := range values {
		c.w.ledger.noteRead(c.library, &kgo.Record{Topic: c.library, Offset: noOffset, Value: []byte(v)})
	}
	return values
}
