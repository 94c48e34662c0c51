package backups

import (
	"fmt"
	"os"

	"github.com/highwater/highwater/internal/backup/replay"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// A topic's restore reads its records twice: to check and count them, and to produce them. A small
// topic stays in memory meanwhile. A file saves the second download of a large one, but it needs
// space, and a disk may be slower than the store. So the operator chooses that.

// inMemoryBytes is a fifth of what the restore's other buffers take.
const inMemoryBytes = 64 << 20

func (t *topicRestore) spooled() (replay.Contents, error) {
	switch {
	case t.spoolDir != "":
		file, err := createSpool(t.spoolDir, t.contents.Bytes)
		if err != nil {
			return nil, fmt.Errorf("--spool-dir: %w", err)
		}
		t.closers = append(t.closers, func() { file.Close() })
		if t.dryRun {
			return t.contents, nil
		}
		return replay.WithSpool(t.contents, t.runtime, file, func(err error) {
			t.plan.Notes = append(t.plan.Notes, fmt.Sprintf("The records are downloaded again, because --spool-dir has failed: %v", err))
		}), nil
	case t.contents.Bytes <= inMemoryBytes:
		return replay.InMemory(t.contents), nil
	}
	return t.contents, nil
}

// createSpool returns a temporary file without a name, so that not even a kill leaves it behind.
func createSpool(dir string, size int64) (*os.File, error) {
	_, free, err := osfs.New(dir).Space(".")
	if err != nil {
		return nil, err
	}
	if free/2 < size { // a broker may share the disk
		return nil, fmt.Errorf("%s has %s free, but needs twice the topic's %s", dir, clusterview.SizeText(free), clusterview.SizeText(size))
	}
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
