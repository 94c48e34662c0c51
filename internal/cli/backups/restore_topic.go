package backups

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/replay"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
)

// topicRestore is highwater backup restore with --topic.
type topicRestore struct {
	*restoring
	plan     *replay.Plan
	contents *archive.Contents
}

func restoreTopic(r *restoring) error {
	t := &topicRestore{restoring: r}
	r.point = t.partOf(r.point)
	err := t.run()
	switch {
	case errors.Is(err, replay.ErrAbsent):
		r.Env.Errorf("This point has no %s %s.", map[bool]string{false: "topic", true: "dropped copy of"}[r.dropped], r.topic)
		return t.nameLastPoint()
	case errors.Is(err, replay.ErrInternal), errors.Is(err, replay.ErrNotResumable):
		r.Env.Errorf("Refused: %v.", err)
	case errors.Is(err, replay.ErrOriginal):
		r.Env.Errorf("Refused: the cluster has a topic %s. It is the one that was backed up, and may have newer records, so keep it. Choose a free name with --as.", r.as)
	case errors.Is(err, replay.ErrExists):
		r.Env.Errorf("Refused: the cluster has a topic %s, and a restore changes nothing that exists. Choose a free name with --as.", r.as)
		r.Env.Errorf("Applications may have written to that topic, and it may have the only copy of their records. Delete it only if an interrupted restore has left it, and nothing else has written to it.")
		r.Env.Errorf("To go on with such a restore, add --resume and its --point.")
	case archive.LostTopics(err) != nil && t.resume == "":
		t.resume = "Nothing was changed. " + skipLostAdvice
		return err
	default:
		return err
	}
	return tool.Exit(1)
}

// partOf returns the part of a point in which the topic is looked for.
func (t *topicRestore) partOf(p *backup.Point) *backup.Point {
	if t.dropped {
		return p.WithDropped()
	}
	return p
}

func (t *topicRestore) run() (err error) {
	t.plan, err = replay.NewPlan(t.ctx, replay.Options{
		// With another id, a standby would send the restore on to its primary.
		Network: t.newNetwork(extension.LocalClient + "-restore"), Runtime: t.runtime, Bootstrap: t.bootstrap,
		Point: t.point, Topic: t.topic, As: t.as, Factor: t.replicationFactor, BytesPerSecond: t.bytesPerSecond,
		Resume: t.resumes, Parallelism: t.parallelism,
		Retrying: func(err error) { t.progress("retrying: %v", err) },
	})
	if err != nil {
		return err
	}
	t.section(fmt.Sprintf("More principals may be able to read %s than could read the original:", t.as), t.plan.Wider)
	if t.plan.Wider != nil && !t.allowWiderAccess {
		t.Env.Errorf("Refused. Give the name ACLs that allow no more than the original's, choose another name with --as, or add --allow-wider-access.")
		return tool.Exit(1)
	}
	if err := t.scan(); err != nil {
		return err
	}
	t.printPlan()
	t.printHoles("These records are lost, and are left out:", t.contents.Holes())
	if err := t.confirm(); err != nil {
		return err
	}
	if err := t.produce(); err != nil {
		return err
	}
	t.Env.Printf("Restored %s to %s.\n", tool.Many(int(t.plan.Records), "record"), t.as)
	if err := t.plan.Finish(t.ctx); err != nil {
		t.Env.Printf("The topic still has the configs that the copy needed (%s). The command below resets them too. The cause: %v\n", configList(t.plan.Configs.Temporary), err)
	}
	t.printRelease()
	return nil
}

func (t *topicRestore) scan() error {
	contents, err := t.findContents(func(l *backup.Log) bool { return l.Topic == t.topic })
	if err != nil {
		return err
	}
	t.contents = contents
	spooled, err := t.spooled()
	if err != nil {
		return err
	}
	return t.plan.Scan(t.ctx, spooled, func(done int64) {
		t.progress("%s of %s checked", clusterview.SizeText(min(done, contents.Bytes)), clusterview.SizeText(contents.Bytes))
	})
}

func (t *topicRestore) printPlan() {
	p := t.plan
	steps := []string{fmt.Sprintf("Create the topic %s with %s and replication factor %d.", t.as, tool.Many(int(p.Partitions), "partition"), p.Factor)}
	if p.Resumes {
		steps[0] = fmt.Sprintf("Go on in the topic %s, which has the first %s.", t.as, tool.Many(int(p.Present), "record"))
	}
	if len(p.Configs.Final) > 0 {
		steps = append(steps, "Give it the original's configs: "+configList(p.Configs.Final)+".")
	}
	steps = append(steps, fmt.Sprintf("Produce %s of %s, with new offsets. The offsets of groups are not restored.", tool.Many(int(p.Records), "committed record"), t.topic))
	if p.Aborted > 0 {
		steps = append(steps, fmt.Sprintf("Leave out %s of transactions that were aborted, or still open.", tool.Many(int(p.Aborted), "record")))
	}
	if len(p.Configs.Held) > 0 {
		steps = append(steps, "Keep old records until you confirm the retention, with "+configList(p.Configs.Held)+".")
	}
	t.section("The plan for cluster "+p.Cluster+":", steps)
	t.section("Notes:", p.Notes)
	t.Env.Printf("Let no application use %s until the restore has ended. After an interruption, repeat the command with --resume and the same --point.\n", t.as)
}

func (t *topicRestore) produce() error {
	began, created := time.Now(), false
	err := t.plan.Run(t.ctx, func(done int64) {
		created = true
		t.progress("%d of %d records produced%s", done, t.plan.Records, clusterview.TimeLeft(time.Since(began), done-t.plan.Present, t.plan.Records-done))
	})
	again := "and run the restore again " + t.samePoint()
	remove := again + ". This command deletes it:\n  " + t.commandFor("topics", "--delete")
	switch {
	case err == nil:
	case errors.Is(err, replay.ErrOtherWriter):
		t.resume = fmt.Sprintf("%s is incomplete, and may have the only copy of an application's records. Choose a name that no application uses with --as, %s.", t.as, again)
	case errors.Is(err, replay.ErrMayExist):
		t.resume = fmt.Sprintf("No record was produced. If %s now exists and is empty, delete it, %s", t.as, remove)
	case created:
		t.resume = fmt.Sprintf("%s is incomplete. To go on, repeat the command %s, and add --resume. Or delete it, %s", t.as, t.samePoint(), remove)
	default:
		t.resume = "Nothing was changed."
	}
	return err
}

func (t *topicRestore) printRelease() {
	if len(t.plan.Configs.Held) == 0 {
		return
	}
	change, args := t.plan.Configs.Release(), []string{"--alter"}
	if len(change.Set) > 0 {
		args = append(args, "--add-config", strings.Join(assignments(change.Set), ","))
	}
	if len(change.Delete) > 0 {
		args = append(args, "--delete-config", strings.Join(change.Delete, ","))
	}
	t.Env.Println("No record expires yet. The records have their old times, so the retention may delete them at once. This command turns it on:")
	t.Env.Println("  " + t.commandFor("configs", args...))
}

// commandFor returns a command about the new topic, with the operator's own way to the cluster.
func (t *topicRestore) commandFor(name string, args ...string) string {
	words, topic := []string{"highwater", name, "--bootstrap-server", strings.Join(t.bootstrap, ",")}, t.as
	if t.Has(t.config) {
		words = append(words, "--command-config", t.text(t.config))
	}
	if name == "topics" { // it takes a pattern, so a.b would delete a-b too
		topic = regexp.QuoteMeta(topic)
	}
	words = append(append(words, "--topic", topic), args...)
	for i, word := range words {
		words[i] = tool.ShellWord(word)
	}
	return strings.Join(words, " ")
}

func configList(configs map[string]string) string { return strings.Join(assignments(configs), ", ") }

// assignments returns configs in the syntax of --add-config.
func assignments(configs map[string]string) (all []string) {
	for _, key := range slices.Sorted(maps.Keys(configs)) {
		value := configs[key]
		if value == "" || strings.Contains(value, ",") {
			value = "[" + value + "]"
		}
		all = append(all, key+"="+value)
	}
	return all
}

// nameLastPoint reads every point from the newest on, because a topic may have come and gone.
func (t *topicRestore) nameLastPoint() error {
	const atOnce = 8 // a point of a large cluster takes megabytes
	points, err := t.store.Points(t.ctx)
	if err != nil {
		return err
	}
	slices.Reverse(points)
	for some := range slices.Chunk(points, atOnce) {
		t.progress("looking for it in the points up to %s", formatTime(some[0].Time))
		has, errs := make([]bool, len(some)), make([]error, len(some))
		backup.Each(t.runtime, len(some), atOnce, func(i int) {
			p, err := t.store.Point(t.ctx, some[i].ID)
			has[i], errs[i] = err == nil && replay.Find(t.partOf(p), t.topic) != nil, err
		})
		for i, p := range some {
			switch {
			case has[i]:
				t.Env.Errorf("The last point that has it is from %s. Choose it with --point %s", formatTime(p.Time), p.ID)
				return tool.Exit(1)
			case archive.IsLoss(errs[i]):
				t.Env.Errorf("Point %s can't be read: %v", p.ID, errs[i])
			case errs[i] != nil:
				return errs[i]
			}
		}
	}
	t.Env.Errorf("It was found in no other point either. Check the name, and what the points lack.")
	return tool.Exit(1)
}
