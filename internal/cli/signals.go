package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/cli/tool"
)

// signals turns signals into the end of a tool's context. Until the tool calls stoppable or
// service, each signal has its default effect.
type signals struct {
	ctx    context.Context
	cancel context.CancelCauseFunc

	once      sync.Once
	received  chan os.Signal
	isService atomic.Bool
}

func newSignals() *signals {
	s := &signals{received: make(chan os.Signal, 1)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// stoppable is tool.Env.Stoppable.
func (s *signals) stoppable() {
	s.once.Do(func() {
		signal.Notify(s.received, os.Interrupt, syscall.SIGTERM)
		go s.await() // ends with the process
	})
}

func (s *signals) await() {
	select {
	case sig := <-s.received:
		// As in a JVM, a second SIGTERM does not interrupt an orderly shutdown, because supervisors
		// that signal both a process and its process group send it twice. The channel therefore
		// stays registered: ignoring the signal from here on would leave a window in which it kills
		// the process. A second interrupt must come from a user at a terminal, so it terminates the
		// process immediately.
		signal.Reset(os.Interrupt)
		s.cancel(tool.Signalled{Signal: sig})
	case <-s.ctx.Done():
	}
}

// service is tool.Env.OnService.
func (s *signals) service() {
	s.isService.Store(true)
	// Go ends a process that writes to a broken standard output or error, even if it was started
	// with SIGPIPE ignored. The signal is caught, because children would inherit signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
		signal.Notify(s.received, syscall.SIGHUP)
	}
}

// watchOutput is tool.Env.WatchOutput.
func watchOutput(gone func()) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	go func() { // ends with the process
		out := []unix.PollFd{{Fd: int32(syscall.Stdout)}} // errors and hang-ups are always reported
		for {
			if _, err := unix.Poll(out, -1); err != unix.EINTR {
				break
			}
		}
		if out[0].Revents&(unix.POLLERR|unix.POLLHUP) != 0 {
			gone()
		}
	}()
}

// hungUp reports whether SIGHUP has stopped the service.
func (s *signals) hungUp() bool {
	return context.Cause(s.ctx) == tool.Signalled{Signal: syscall.SIGHUP}
}

// stream is standard output or standard error. A service loses what the stream refuses, and goes
// on. Otherwise a buffer would keep the first error, and refuse all later output.
type stream struct {
	w       io.Writer
	signals *signals
}

func (s stream) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	if !s.signals.isService.Load() {
		return n, err
	}
	return len(p), nil
}
