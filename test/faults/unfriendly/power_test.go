//go:build integration

package unfriendly

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/test/peer"
	"github.com/highwater/highwater/test/rig"
)

const volumeSize = 2000 * rig.MB

// newVolumes puts the log directory of each future node of a cluster on a device of its own, and
// returns those by node id. After a failed test, the files are copied to the node's home.
func (w *world) newVolumes(home string, firstID, nodes int) map[int]*rig.Volume {
	t, volumes := w.t, map[int]*rig.Volume{}
	for id := firstID; id < firstID+nodes; id++ {
		v, err := rig.NewVolumeWith(pick(w.random, rig.Ext4, rig.XFS), volumeSize)
		must.Succeed(t, err)
		dir, data := home, filepath.Join(v.Path, "data")
		if nodes > 1 {
			dir = filepath.Join(home, fmt.Sprint(id))
		}
		t.Cleanup(func() {
			var err error
			if t.Failed() {
				_, err = peer.Check(exec.Command("cp", "-a", data, filepath.Join(dir, "data-at-the-end")), 0)
			}
			must.Succeed(t, errors.Join(err, v.Close()))
		})
		must.Succeed(t, errors.Join(os.MkdirAll(dir, 0o755), os.Mkdir(data, 0o755), os.Symlink(data, filepath.Join(dir, "data"))))
		volumes[id] = v
	}
	return volumes
}

// cutPower stops the volumes of some nodes, and ends their processes. In between, the nodes live
// for a moment, in which one that doesn't wait for its disk makes promises that it can't keep.
func (s *site) cutPower(nodes []peer.Node) {
	t := s.w.t
	for _, n := range nodes {
		must.Succeed(t, s.volumes[n.ID()].CutPower())
	}
	<-time.After(time.Duration(s.w.random.Int64N(int64(100 * time.Millisecond))))
	var err error
	for _, n := range nodes { // they can't end before the power is back
		if pid := n.PID(); pid != 0 {
			err = errors.Join(err, syscall.Kill(pid, syscall.SIGKILL))
		} else {
			err = errors.Join(err, fmt.Errorf("node %d has exited by itself", n.ID()))
		}
	}
	for _, n := range nodes {
		err = errors.Join(err, s.volumes[n.ID()].RestorePower())
	}
	must.Succeed(t, err)
	s.Kill(nodes...)
}
