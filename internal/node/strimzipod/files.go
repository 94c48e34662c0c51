package strimzipod

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs"
)

// CheckOwner fails if this process may not write what another user has left in a log directory.
// The node would otherwise take that directory for a failed disk, and be ready without it.
//
// Strimzi's image has the user 1001, and ours 1000. Usually the pod's fsGroup makes the kubelet
// open all files to both. A sample shows whether it has, because each run replaces the last two.
func CheckOwner(dir string) error {
	log := raftloop.Stored{LogDir: dir}.Path()
	sample := []string{dir, log, dir + "/" + logfile.LockFile, dir + "/" + logfile.HighWatermarksFile, log + "/" + raftloop.QuorumStateFile}
	if _, err := os.Stat(dir); err != nil { // the volume is new, or closed to this user
		sample = []string{path.Dir(dir)}
	}
	for _, name := range sample {
		var info unix.Stat_t
		if unix.Stat(name, &info) != nil || int(info.Uid) == os.Getuid() || !errors.Is(unix.Access(name, unix.W_OK), unix.EACCES) {
			continue
		}
		// Any securityContext replaces the operator's, whose fsGroup the pool's other volumes need.
		remedy := fmt.Sprintf("set runAsUser: %d in the pool's template.pod.securityContext, and fsGroup: 0 unless it has one", info.Uid)
		if info.Uid == 0 {
			remedy = "it belongs to root; set fsGroup: 0 in the pool's template.pod.securityContext, or change the owner if the storage ignores that"
		}
		return fmt.Errorf("user %d can't write to %s; %s", os.Getuid(), name, remedy)
	}
	return nil
}

// eachFile reads the files of a directory.
func eachFile(disk vfs.FS, dir string, visit func(name string, content io.Reader) error) error {
	entries, err := disk.List(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.IsDir() { // not a part of a log
			continue
		}
		f, err := disk.Open(dir+"/"+e.Name(), vfs.ReadOnly)
		if err != nil {
			return err
		}
		size, err := f.Size()
		if err == nil {
			err = visit(e.Name(), io.NewSectionReader(f, 0, size))
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// copyFiles copies the files of a directory to a new one, and syncs them.
func copyFiles(disk vfs.FS, from, to string) error {
	if err := disk.Mkdir(to); err != nil {
		return err
	}
	err := eachFile(disk, from, func(name string, content io.Reader) error {
		f, err := disk.Create(to + "/" + name)
		if err != nil {
			return err
		}
		_, err = io.Copy(io.NewOffsetWriter(f, 0), content)
		return errors.Join(err, f.Sync(), f.Close())
	})
	return errors.Join(err, disk.SyncDir(to))
}

// digests returns the SHA-256 of each file of a directory, by name.
func digests(disk vfs.FS, dir string) (map[string]string, error) {
	sums := make(map[string]string)
	return sums, eachFile(disk, dir, func(name string, content io.Reader) error {
		h := sha256.New()
		_, err := io.Copy(h, content)
		sums[name] = string(h.Sum(nil))
		return err
	})
}
