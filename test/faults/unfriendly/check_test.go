//go:build integration

package unfriendly

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/testkit/must"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// checkWithRestore checks the primary, and a restore of its backup.
func (w *world) checkWithRestore() {
	defer w.countAsChecking(time.Now())
	w.primary().await("doctor")
	defer w.silence()()
	w.primary().check()
	w.checkFeaturesWereUsed()
	restored := w.backup.restore()
	restored.check()
	restored.Stop()
}

// checkStandby switches to the standby under load, if there is one, and checks it.
func (w *world) checkStandby() {
	if w.standby() == nil {
		return
	}
	defer w.countAsChecking(time.Now())
	w.switchRoles()
	defer w.silence()()
	w.primary().check()
}

func (w *world) countAsChecking(began time.Time) { w.checking += time.Since(began) }

// check compares a site with the ledger, while the writers are silent.
func (s *site) check() {
	records := map[string]int{}
	for topic, groups := range s.w.ledger.existing() {
		records[topic] = s.checkTopic(topic, groups)
	}
	s.checkClosed(slices.Collect(maps.Keys(records)))
	must.Succeed(s.w.t, s.w.checkHealth())
	s.w.note("checked", s.name, records)
}

// checkTopic checks a topic's records, and that its groups read and commit all of them. It returns
// their number.
func (s *site) checkTopic(topic string, groups []string) int {
	t, ctx := s.w.t, s.w.t.Context()
	var ends kadm.ListedOffsets
	wait.For(t, "the end of the transactions in "+topic, func() (err error) {
		ends, err = s.admin.ListEndOffsets(ctx, topic)
		if err := errors.Join(err, ends.Error()); err != nil {
			return err
		}
		for p, stable := range s.StableOffsets(topic) {
			if end := ends[topic][int32(p)].Offset; stable != end {
				return fmt.Errorf("partition %d is stable up to %d, and ends at %d", p, stable, end)
			}
		}
		return nil
	})
	records := s.Committed(topic)
	if err := s.w.ledger.checkLog(topic, records); err != nil {
		t.Fatalf("%s, topic %s: %v", s.name, topic, err)
	}
	wait.For(t, "the readers of "+topic, func() error { return s.w.ledger.checkRead(topic) })

	var afterLast [partitions]int64
	for _, r := range records {
		afterLast[r.Partition] = r.Offset + 1
	}
	for _, group := range groups {
		wait.For(t, fmt.Sprintf("the commits of %s in %s", group, s.name), func() error {
			committed, err := s.fetchCommits(topic, group)
			for p, at := range committed {
				if end := ends[topic][int32(p)].Offset; err == nil && (at < afterLast[p] || at > end) {
					return fmt.Errorf("partition %d is at %d, but should be within %d and %d", p, at, afterLast[p], end)
				}
			}
			return err
		})
	}
	return len(records)
}

// fetchCommits returns 0 for a partition without a commit.
func (s *site) fetchCommits(topic, group string) (committed [partitions]int64, err error) {
	offsets, err := s.admin.FetchOffsets(s.w.t.Context(), group)
	for p, o := range offsets[topic] {
		committed[p] = max(o.At, 0)
	}
	return committed, errors.Join(err, offsets.Error())
}

// checkCommitsStay requires that no group is behind a commit that was acknowledged.
func (w *world) checkCommitsStay() {
	for _, a := range w.apps {
		for _, group := range a.groups {
			acknowledged := w.ledger.committed(a.name, group)
			wait.For(w.t, "the commits of "+group, func() error {
				committed, err := w.primary().fetchCommits(a.name, group)
				for p := range committed {
					if err == nil && committed[p] < acknowledged[p] {
						return wait.Final(fmt.Errorf("they have gone back from %v to %v", acknowledged, committed))
					}
				}
				return err
			})
		}
	}
}

// checkClosed requires that a user without ACLs can log in, but not see the topics.
func (s *site) checkClosed(topics []string) {
	client, err := kgo.NewClient(s.w.login("stranger", s.appAddrs)...) // s.Client would log in as auditor
	must.Succeed(s.w.t, err)
	defer client.Close()
	for _, topic := range topics {
		resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(s.Patient(), client)
		must.Succeed(s.w.t, err)
		if err := kerr.ErrorForCode(resp.Topics[0].ErrorCode); !errors.Is(err, kerr.TopicAuthorizationFailed) {
			s.w.t.Errorf("%s: a user without ACLs asks for %s, and gets: %v", s.name, topic, err)
		}
	}
}

// checkFeaturesWereUsed requires that the cleaner has removed records, and that readers of tiered
// topics have needed the bucket.
func (w *world) checkFeaturesWereUsed() {
	sent := w.ledger.sent(compactedTopic)
	if left := len(w.primary().Committed(compactedTopic)); left > (sent[0]+sent[1]+sent[2])/2 {
		w.t.Errorf("compaction has left %d of the records %v", left, sent)
	}
	if w.s3 != nil && w.s3.Reads.Load() == 0 {
		w.t.Error("nothing was read from the bucket")
	}
}

func (w *world) summarize() {
	for _, event := range slices.Sorted(maps.Keys(w.counts)) {
		w.t.Logf("%6d × %s", w.counts[event], event)
	}
	records := w.ledger.count()
	w.t.Logf("records: %d acknowledged, %d written without an answer, %d aborted or not written, %d undecided",
		records[acknowledged], records[seen], records[aborted], records[unknown])
}
