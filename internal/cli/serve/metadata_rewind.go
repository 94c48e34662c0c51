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

const aboutMetadataRewind = `Makes a stopped node give up the end of its metadata log.

  highwater metadata-rewind --from OFFSET --to OFFSET DIR
        removes records that the quorum lacks, after a restore from snapshots of different ages
  highwater metadata-rewind --accept-loss DIR
        lets the only controller start with the intact beginning of a log that is short or damaged

Copy the command from the node's last message. DIR is its metadata.log.dir, or the first of log.dirs.
The removed records are kept in a file. At the next start, partitions that the quorum doesn't know are renamed to -stray.
If new leaders or producer ids are lost, the quorum uses their numbers again. Replicas can then differ, and new records can count as duplicates.

To keep the changes after a restore, restore all nodes again, and take newer snapshots for the controllers than for the brokers.
If there are none, restore all nodes again, and run highwater quorum-recover --force --lost none with all copies before any node starts.`

// RunMetadataRewind implements highwater metadata-rewind.
func RunMetadataRewind(e *tool.Env) int {
	run := func() error { return rewindMetadata(tool.NewCommandLine(e)) }
	return tool.Run(run, func(err error) { e.Errorf("highwater metadata-rewind: %v", err) })
}

func rewindMetadata(t *tool.CommandLine) error {
	from := t.Value("from", "offset", "The present end of the metadata log. The command refuses a log that ends elsewhere.")
	to := t.Value("to", "offset", "Its new end. With 0, the whole log is set aside, and the node fetches the metadata again.")
	acceptLoss := t.Flag("accept-loss", "Give up the synced records that are missing, or that follow a damaged one.")
	if err := t.ParseOrHelp(aboutMetadataRewind); err != nil {
		return err
	}
	if err := t.Exclude(acceptLoss, from, to); err != nil {
		return err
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
	var report string
	if t.Has(acceptLoss) {
		report, err = "The next start ends the metadata log after its intact beginning.", log.AcceptLoss()
	} else {
		report, err = rewindOffsets(t, log, from, to)
	}
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("%s is in use: stop the node first", dir)
	}
	if err := errors.Join(err, ownerOf(dir).take(dir)); err != nil {
		return err
	}
	t.Env.Printf("%s\nStart the node.\n", report)
	return nil
}

func rewindOffsets(t *tool.CommandLine, log raftloop.Stored, from, to *tool.Option) (report string, err error) {
	if !t.Has(from) || !t.Has(to) {
		return "", errors.New("specify --from and --to, or --accept-loss")
	}
	var w raftloop.Rewind
	if w.From, _, err = t.Long(from); err != nil {
		return "", err
	}
	if w.To, _, err = t.Long(to); err != nil {
		return "", err
	}
	if w.To < 0 {
		return "", errors.New("--to can't be negative")
	}
	saved, err := log.Rewind(w, client.RandomUUID(), time.Now())
	return fmt.Sprintf("The metadata log now ends at offset %d. The removed records are in %s", w.To, saved), err
}
