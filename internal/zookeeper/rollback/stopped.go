package rollback

import (
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

// releaseAlone removes the claim of controllers that are stopped.
func (f *Facts) releaseAlone(probe Probe) (step Step, _ error) {
	const stopThem = "Stop all controllers, or run this command without --controllers-stopped."
	control, least := f.Control, Accepts
	if f.Force { // a proxy may accept connections for a stopped controller
		least = Responds
	}
	if running := f.lines(least, Responds); running != nil {
		return step, &Outcome{Text: "Not all controllers are stopped: these addresses accept connections.", Details: running, Next: stopThem, Controllers: Stop}
	}
	if Released(control) {
		return step, nil
	}
	nodes := zktree.MigrationPath
	if control.Controller.KRaft() {
		// An active controller sets /migration every second, also one that the file doesn't name.
		if now, err := probe.Later(); err != nil {
			return step, err
		} else if now.Migration != control.Migration {
			return step, &Outcome{Text: fmt.Sprintf("Controller %d still writes to ZooKeeper.", now.Controller.ID), Next: stopThem, Controllers: Stop}
		}
		if err := f.checkNothingIsLost(probe, &step); err != nil {
			return step, err
		}
		if err := f.checkSilent(&step); err != nil {
			return step, err
		}
		nodes = zktree.ControllerPath + " and " + nodes
	}
	step.Change = fmt.Sprintf("This deletes %s in the cluster %s. The controllers must not start again with their directories.", nodes, control.ClusterID)
	step.Release = control.Release()
	return step, nil
}

// checkSilent leaves the controllers that can't be reached to the operator, who may know more.
func (f *Facts) checkSilent(step *Step) error {
	switch silent := f.lines(Unreachable, Unreachable); {
	case silent == nil || f.Force:
	case f.Unattended:
		return &Outcome{Text: SilentHeading, Details: silent, Controllers: Stop,
			Next: "Make sure that they are stopped. Then run this command without --yes and --json, and answer its question."}
	default:
		step.Silent = silent
	}
	return nil
}

// Conflict is the outcome if ZooKeeper has changed since a Step's Release was decided.
func Conflict(err error) *Outcome {
	return &Outcome{Text: "Nothing was deleted.", Details: []string{err.Error()}, Next: "Make sure that all controllers are stopped. " + again, Controllers: Stop}
}

// checkNothingIsLost refuses if ZooKeeper lacks changes, or if its controller would lack brokers.
func (f *Facts) checkNothingIsLost(probe Probe, step *Step) error {
	control, image := f.Control, f.Image
	if err := probe.CheckLocalCluster(control); err != nil || f.Force {
		return err
	}
	const startThem = "Start the controllers, and run this command without --controllers-stopped."
	if image == nil || image.ZkMigration() != metadata.Migrating {
		if !control.Migration.Copied() {
			return nil
		}
		contents, _, err := probe.Contents(zktree.AssignmentPatterns)
		if err != nil {
			return err
		}
		if missing := slices.DeleteFunc(slices.Sorted(maps.Keys(contents.Replicas())), control.Runs); len(missing) > 0 {
			return &Outcome{Text: fmt.Sprintf("ZooKeeper has no session of %s: down, or in KRaft mode. The migration may even be done, and %s has no log that could tell.",
				named(missing), f.LogDir), Next: "Run this command on the machine of a controller. If all their logs are lost, use --force."}
		}
		step.Note = f.LogDir + " has no copy of ZooKeeper, so the two sides cannot be compared."
		return nil
	}
	if inKRaft := AbsentBrokers(image, control); len(inKRaft) > 0 {
		o := f.toMigrationMode(inKRaft, image.MetadataVersion().String(), "Start the controllers, restart these brokers one at a time, and run this command "+
			"without --controllers-stopped. If the controllers are lost, stop these brokers, use --force, and start them in plain ZooKeeper mode.")
		o.Controllers = Start
		return o
	}
	contents, passwords, err := probe.Contents(zktree.Patterns)
	if err != nil {
		return err
	}
	lines := Differences(image, contents, passwords)
	if len(lines) == 0 {
		return nil
	}
	o := &Outcome{Text: "ZooKeeper differs from the metadata log in " + f.LogDir + ":", Details: lines,
		Next: startThem + " They then bring ZooKeeper up to date. --force goes on with what ZooKeeper has.", Controllers: Start}
	if why := WhyDifferent(image, control); why != "" {
		o.Details = append(o.Details, why)
	}
	return o
}

// Differences compares ZooKeeper with an image. The lines are sorted, and never nil.
func Differences(image *metadata.Image, contents *zktree.Contents, passwords *zktree.Passwords) []string {
	lines := append([]string{}, zktree.NewMirror(contents, passwords).Differences(image)...)
	for _, problem := range contents.Problems { // the log may have nothing to compare them with
		lines = append(lines, problem.Error())
	}
	slices.Sort(lines)
	return lines
}

// AbsentBrokers returns the brokers that a log has in KRaft mode, and that don't run in ZooKeeper
// mode now.
func AbsentBrokers(image *metadata.Image, control zktree.Control) (ids []kafka.BrokerID) {
	for b := range image.Brokers() {
		if !b.MigratingZk && !control.Runs(b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// WhyDifferent returns the likely cause of differences, or "".
func WhyDifferent(image *metadata.Image, control zktree.Control) string {
	switch at, m := image.Provenance().Offset, control.Migration; {
	case !control.Controller.KRaft():
		return "No KRaft controller has claimed the cluster, so the metadata log is not kept up to date."
	case m.Offset > at:
		return fmt.Sprintf("This log ends at offset %d, but controller %d has written ZooKeeper up to offset %d. Use that controller's log.", at, m.Controller, m.Offset)
	}
	return ""
}
