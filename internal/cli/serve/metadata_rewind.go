package serve

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/vfs"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

const aboutMetadataRewind = `Makes a stopped node give up metadata that the quorum lacks, after a restore from snapshots of different ages.

  highwater metadata-rewind --from OFFSET --to OFFSET DIR

Copy the command from the node's last message, which also lists the changes that are lost. DIR is its metadata.log.dir, or the first of log.dirs.
The removed records are kept in a file. At the next start, partitions that the quorum doesn't know are renamed to -stray.
If new leaders or producer ids are lost, the quorum uses their numbers again. Replicas can then differ, and new records can count as duplicates.

To keep the changes instead, restore all nodes again, and take newer snapshots for the controllers than for the brokers.
If there are none, restore all nodes again, and run highwater quorum-recover --force --lost none with all copies before any node starts.`

// RunMetadataRewind implements highwater metadata-rewind.
func RunMetadataRewind(e *tool.Env) int {
	run := func() error { return rewindMetadata(tool.NewCommandLine(e)) }
	return tool.Run(run, func(err error) { e.Errorf("highwater metadata-rewind: %v", err) })
}

func rewindMetadata(t *tool.CommandLine) (err error) {
	from := t.Value("from", "offset", "The present end of the metadata log. The command refuses a log that ends elsewhere.")
	to := t.Value("to", "offset", "Its new end. With 0, the whole log is set aside, and the node fetches the metadata again.")
	if err := t.ParseOrHelp(aboutMetadataRewind, from, to); err != nil {
		return err
	}
	var w raftloop.Rewind
	if w.From, _, err = t.Long(from); err != nil {
		return err
	}
	if w.To, _, err = t.Long(to); err != nil {
		return err
	}
	if w.To < 0 {
		return errors.New("--to can't be negative")
	}
	if len(t.Rest) != 1 {
		return errors.New("specify one directory: the node's metadata.log.dir, or the first of log.dirs")
	}
	dir, err := filepath.Abs(t.Rest[0])
	if err != nil {
		return err
	}
	log := raftloop.Stored{FS: osfs.New(""), LogDir: dir}
	if _, err := log.FS.Stat(log.Path()); err != nil {
		return fmt.Errorf("find the metadata log: %w", err)
	}
	saved, err := log.Rewind(w, client.RandomUUID(), time.Now())
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%s is in use: stop the node first", dir)
	}
	if err := errors.Join(err, ownerOf(dir).take(dir)); err != nil {
		return err
	}
	t.Env.Printf("The metadata log now ends at offset %d. The removed records are in %s\nStart the node.\n", w.To, saved)
	return nil
}
