package remote

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/log/storage"
)

func TestCopyKeepsItsLastFailure(t *testing.T) {
	var run func(context.Context)
	m, task := New(Options{Now: time.Now, Warn: func(string, ...any) {}}), &task{}
	m.copiers = pool{start: func(f func(context.Context)) { run = f }, size: func() int { return 1 }}
	f := func(result error, want string) {
		t.Helper()
		m.beginEndStep(task, func(context.Context) error { return result })
		run(t.Context())
		if task.ending.failure != want {
			t.Errorf("after %v, the failure is %q, want %q", result, task.ending.failure, want)
		}
	}
	f(errors.New("no space"), "no space")
	f(errQuotaInUse, "no space")
	f(storage.ErrChanged, "no space")
	f(nil, "")
}
