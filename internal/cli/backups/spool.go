package backups

import (
	"fmt"
	"os"

	"github.com/highwater/highwater/internal/maintenance/backup/replay"
)

// A topic's restore reads its records twice: to check and count them, and to produce them. A small
// topic stays in memory meanwhile. A file saves the second download of a large one, but it needs
// space, and a disk may be slower than the store. So the operator chooses that.

// inMemoryBytes is a fifth of what the restore's other buffers take.
const inMemoryBytes = 64 << 20

func (t *topicRestore) spooled() (replay.Contents, error) {
	switch {
	case t.dryRun:
		return t.contents, nil
	case t.spoolDir != "":
		file, err := createSpool(t.spoolDir)
		if err != nil {
			return nil, fmt.Errorf("--spool-dir: %w", err)
		}
		t.closers = append(t.closers, func() { file.Close() })
		return replay.WithSpool(t.contents, t.runtime, file), nil
	case t.contents.Bytes <= inMemoryBytes:
		return replay.InMemory(t.contents), nil
	}
	return t.contents, nil
}

// createSpool returns a temporary file without a name, so that not even a kill leaves it behind.
func createSpool(dir string) (*os.File, error) {
	file, err := os.CreateTemp(dir, "highwater-restore")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}
