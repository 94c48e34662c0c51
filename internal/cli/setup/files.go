package setup

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/highwater/highwater/internal/vfs/osfs"
)

// account is a user and its group.
type account struct{ uid, gid int }

// caller leaves a file to the user who runs the command.
var caller = account{-1, -1}

// writeFile replaces a file atomically. Only its owner can ever read it, whatever the umask is,
// which vfs.WriteFileAtomic doesn't promise.
func writeFile(path string, content []byte, owner account) error {
	dir := filepath.Dir(path)
	temporary := filepath.Join(dir, "."+filepath.Base(path)+".tmp") // no host's name begins with a dot
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err := errors.Join(err, f.Chown(owner.uid, owner.gid), f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		return err
	}
	return osfs.New("").SyncDir(dir)
}

// readIfExists returns nil for a missing file.
func readIfExists(path string) ([]byte, error) {
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return content, err
}

// exists also returns true if it can't tell, so that nothing is replaced on a guess.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}

// readJSON leaves v alone if the file is missing.
func readJSON(path string, v any) (found bool, err error) {
	text, err := readIfExists(path)
	if text == nil || err != nil {
		return false, err
	}
	if err := json.Unmarshal(withoutBOM(text), v); err != nil {
		return false, fmt.Errorf("read %s: %w", path, err)
	}
	return true, nil
}

func encodeJSON(v any) []byte {
	text, err := json.Marshal(v, jsontext.WithIndent("  "), json.Deterministic(true))
	if err != nil {
		panic(err) // the types are plain, and their texts are checked
	}
	return append(text, '\n')
}

// lock keeps a second run out of a directory, until the result is closed or the process ends.
func lock(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	// Some network file systems have no locks. They shouldn't keep a single run from working.
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); errors.Is(err, syscall.EWOULDBLOCK) {
		f.Close()
		return nil, fmt.Errorf("another highwater init works in %s; repeat this one when it has ended", dir)
	}
	return f, nil
}
