package admissionloop

import (
	"testing"
	"time"

	"github.com/highwater/highwater/internal/quota/admission"
)

type idleDir struct{ readsStalled bool }

func (*idleDir) Count() (running, ended uint64) { return 0, 0 }
func (d *idleDir) SetStalled(reads, _ bool)     { d.readsStalled = reads }

func TestOneHangingReadIsNoStall(t *testing.T) {
	gates := admission.NewGates([]string{"/d"}, 2, time.Now).Dirs[0]
	var p dirProgress
	var dir idleDir
	for _, want := range []bool{false, true} {
		defer gates.Reads.Enter(admission.Background).Leave()
		for range time.Minute / admission.LookEvery {
			p.look(gates, &dir)
		}
		if dir.readsStalled != want {
			t.Errorf("stalled: %v, want %v", dir.readsStalled, want)
		}
	}
}
