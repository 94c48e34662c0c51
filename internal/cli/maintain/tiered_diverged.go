package maintain

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/tiered/tieredplan"
	"github.com/highwater/highwater/internal/vfs"
)

// diverged lists the segments that leaders have kept. It saves them below dir unless that is "",
// and then releases them if asked to.
func (t *tieredTool) diverged(dir string, release bool) error {
	forks, err := t.Diverged()
	if err != nil {
		return err
	}
	if forks.Partitions != nil {
		err = t.handleDiverged(forks, dir, release)
	} else if forks.Unknown == nil {
		t.Env.Println("Remote storage keeps no records that a leader lacks.")
	}
	if forks.Unknown != nil {
		t.section("These could not be examined, and may have further lost records:", forks.Unknown)
		return cmp.Or[error](err, tool.Exit(1))
	}
	return err
}

func (t *tieredTool) handleDiverged(forks *tieredplan.Divergence, dir string, release bool) error {
	var lines []string
	segments := 0
	for _, p := range forks.Partitions {
		segments += len(p.Spans)
		var size int64
		for _, s := range p.Spans {
			size += int64(s.Size)
		}
		lines = append(lines, fmt.Sprintf("%v: the offsets %v, in %s with %s", p.Partition, tiered.RangesOf(p.Spans), tool.Many(len(p.Spans), "segment"), clusterview.SizeText(size)))
	}
	t.section("Remote storage keeps these records, which their leaders lack:", lines)
	t.section("These have no entry, so they may be from before a restore, or from a copy of the cluster. They can't be released, and stay until you delete their objects:", forks.Unlisted)
	if dir == "" && !release {
		advice := "Save them with --save DIRECTORY"
		if len(forks.Unlisted) < segments {
			advice += ", and then give them up with --release"
		}
		t.Env.Printf("Nothing was changed. %s.\n", advice)
		return tool.Exit(1)
	}
	if dir != "" && !t.Has(t.dryRun) {
		if err := t.saveDiverged(dir, forks.Partitions); err != nil {
			return err
		}
	}
	if release {
		return t.release(forks)
	}
	return nil
}

// saveDiverged saves all that the store has, and fails afterwards if it lacks some.
func (t *tieredTool) saveDiverged(dir string, partitions []tieredplan.Lost) error {
	var unsaved []string
	for _, p := range partitions {
		missing, err := t.FindMissing(p)
		if err != nil {
			unsaved = append(unsaved, fmt.Sprintf("%v: %v", p.Partition, err))
			continue
		}
		if missing != nil {
			unsaved = append(unsaved, fmt.Sprintf("%v: %v", p.Partition, tiered.RangesOf(missing)))
		}
		branches, err := t.reader.Branches(t.Env.Context, t.Catalog.List(p.Partition))
		if err != nil {
			unsaved = append(unsaved, fmt.Sprintf("%v: %v", p.Partition, err))
		}
		for _, b := range branches {
			name := filepath.Join(dir, p.String(), logfile.SegmentName(b.First, fmt.Sprintf(".to-%d.epoch-%d%s", b.Last, b.Epoch, storage.DivergedSuffix)))
			if err := t.saveBranch(name, b); err != nil {
				unsaved = append(unsaved, fmt.Sprintf("%v: %d-%d: %v", p.Partition, b.First, b.Last, err))
				continue
			}
			t.Env.Printf("Saved %s.\n", name)
		}
	}
	if unsaved != nil {
		t.section("These offsets were not saved, so nothing was released. highwater fsck --remote names missing objects, and --leave-out passes over a damaged segment:", unsaved)
		return tool.Exit(1)
	}
	return nil
}

// saveBranch gives the file its name only when it is complete and synced.
func (t *tieredTool) saveBranch(name string, b tiered.Branch) error {
	dir := filepath.Dir(name)
	if err := os.MkdirAll(dir, vfs.DirPerm); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "*.tmp")
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	if err := cmp.Or(t.reader.WriteBranch(t.Env.Context, w, b), w.Flush(), f.Sync(), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return cmp.Or(os.Rename(f.Name(), name), syncDir(dir), syncDir(filepath.Dir(dir)))
}

func syncDir(name string) error {
	dir, err := os.Open(name)
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}

func (t *tieredTool) release(forks *tieredplan.Divergence) error {
	plan, err := t.Release(forks)
	for _, p := range plan.StillHeld {
		t.Env.Printf("%v still takes no writes afterwards, because some of its segments have no entry or are left out. Its groups stay where they are. If its log is empty, highwater tiered rebuild writes the entries.\n", p)
	}
	if err != nil {
		return err
	}
	t.Env.Println("Plan: release them. You can't save them afterwards. The leaders delete each segment when the log start has passed it.")
	for _, p := range plan.Groups {
		t.section(fmt.Sprintf("%v then takes writes again, and reuses these offsets. Before that:", p.Partition), p.Notes)
	}
	t.section(uncheckedGroups, t.unchecked)
	if err := t.confirm(); err != nil {
		return err
	}
	for _, p := range plan.Groups {
		if err := t.moveGroups(p); err != nil {
			return err
		}
	}
	err = t.writeCatalog(plan.Segments, func(s *tiered.Segment) ([][]byte, error) {
		value, err := tiered.Encode(new(tiered.ReleaseRecord(s)))
		return [][]byte{value}, err
	})
	if err != nil {
		return fmt.Errorf("write to %s: %w", kafka.RemoteLogMetadata, err)
	}
	t.Env.Printf("Released %s.\n", tool.Many(len(plan.Segments), "segment"))
	for _, p := range plan.Groups {
		t.moveLaterGroups(p)
	}
	if t.unchecked != nil || plan.StillHeld != nil {
		return tool.Exit(1)
	}
	return nil
}
