package mirrorloop

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	fkerr "github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/clientconf"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
)

// session copies a fixed list of partitions with one consumer and one producer. It works in rounds:
// it takes what has been fetched, writes it, and waits for the target. Meanwhile the consumer
// fetches once more and then waits, which bounds the memory.
type session struct {
	*copier
	plan   plan
	replan chan struct{} // asks for a new plan

	consumer, producer *cluster
	budget             *budget
	partitions         map[kafka.TopicPartition]*partition

	// saveAt is when the positions have to be saved. It is zero while none has changed.
	saveAt  time.Time
	changed []*partition // since the last save
	// syncs wait for the commit of the transaction.
	syncs         []mirror.Record
	inTransaction bool
	// audited is when the copies were last compared with the ledgers.
	audited time.Time
	// unanswered means that the producer has to outlive the session.
	unanswered bool
}

// partition is a source partition in a session.
type partition struct {
	kafka.TopicPartition
	*mirror.Cursor
	topicPlan
	writes  *mirror.Writes
	remote  string   // the topic on the target
	key     []byte   // of the position
	changed bool     // it is in session.changed
	seen    [2]int64 // the disconnects of each side at the last call of reconnected
}

// errRestart ends a session whose consumer is at the wrong place.
var errRestart = errors.New("the session must start again")

// largestBatch is just below Kafka's default for socket.request.max.bytes. The producer never fills
// such a batch by itself; see session.write.
const largestBatch = 99 << 20

// open creates the clients, and finds the offset at which each partition continues.
func (s *session) open(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.AdminTimeout)
	defer cancel()
	if err := s.openProducer(ctx); err != nil {
		return err
	}
	if err := s.positions.catchUp(ctx, true); errors.Is(err, errNoTopic) {
		return fmt.Errorf("%w; a restart of the mirror creates it, and copies all topics again", err)
	} else if err != nil {
		return err
	}
	conf, err := settings(clientconf.Consumer, s.Clients.Consumer, s.consumerID(s.turn.Task))
	if err != nil {
		return err
	}
	if s.syncsReplaced.Swap(false) {
		s.syncWriter.PurgeTopicsFromProducing(s.Topics.Syncs.Name)
	}
	s.resume(ctx, conf, s.choosePartitions())
	if err := s.save(); err != nil {
		return err
	}
	s.publishSyncs()
	starts := make(map[string]map[int32]kgo.Offset)
	for _, p := range s.partitions {
		if starts[p.Topic] == nil {
			starts[p.Topic] = make(map[int32]kgo.Offset)
		}
		starts[p.Topic][p.Partition] = kgo.NewOffset().At(p.Next).WithEpoch(p.Epoch)
	}
	s.budget = newBudget(s.producer.conf)
	s.consumer, err = s.connect(s.Source, conf, append(s.budget.Configure(conf), kgo.ConsumePartitions(starts), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.KeepControlRecords(), kgo.KeepRetryableFetchErrors(), kgo.WithHooks(&s.stats.consumed), kgo.WithPools(recordPool{}))...)
	if err == nil {
		s.announceTopics(ctx)
	}
	return err
}

func (f *flow) consumerID(t mirror.Task) string {
	return fmt.Sprintf("%s|%s-%d|replication-consumer", f, mirror.SourceConnector, t.Index)
}

func (f *flow) producerID(t mirror.Task) string {
	return fmt.Sprintf("%s|connector-producer-%s-%d", f, mirror.SourceConnector, t.Index)
}

func (s *session) openProducer(ctx context.Context) error {
	conf, err := settings(clientconf.Producer, s.Clients.Producer, s.producerID(s.turn.Task))
	if err != nil {
		return err
	}
	codec, err := conf.Compression()
	if err != nil {
		return err
	}
	opts := []kgo.Opt{
		kgo.ManualFlushing(), kgo.MaxBufferedRecords(math.MaxInt32), kgo.ProducerBatchMaxBytes(largestBatch), kgo.ProducerBatchCompression(codec),
		kgo.RecordPartitioner(partitioner{s.Topics.Positions.Name}), kgo.WithHooks(&s.stats.produced),
		kgo.RecordRetries(6), // about three seconds; then the partition is paused
	}
	if s.ExactlyOnce {
		opts = append(opts, kgo.TransactionalID(s.TransactionalID(s.turn.Task)), kgo.TransactionTimeout(conf.Duration("transaction.timeout.ms")))
	} else if !conf.Bool("enable.idempotence") {
		opts = append(opts, kgo.DisableIdempotentWrite())
	}
	if s.producer, err = s.connect(s.Target, conf, opts...); err != nil {
		return err
	}
	s.producer.manual = true
	if !s.ExactlyOnce {
		return nil
	}
	// See group.go for the order of these steps.
	if _, _, err := s.producer.ProducerID(ctx); err != nil {
		return fmt.Errorf("initialize the transactional id %s: %w", s.TransactionalID(s.turn.Task), err)
	}
	return s.turn.confirm(ctx)
}

// partitioner keeps the partition of a copied record, and places a position by its key.
type partitioner struct{ positions string }

// ForTopic implements kgo.Partitioner.
func (p partitioner) ForTopic(topic string) kgo.TopicPartitioner {
	if topic == p.positions {
		return kgo.StickyKeyPartitioner(nil).ForTopic(topic)
	}
	return kgo.ManualPartitioner().ForTopic(topic)
}

// choosePartitions returns the positions of the task's partitions, unless they are stopped or
// paused.
func (s *session) choosePartitions() map[kafka.TopicPartition]mirror.Position {
	var owned []kafka.TopicPartition
	for topic, t := range s.plan.topics {
		for id := range t.partitions {
			if tp := (kafka.TopicPartition{Topic: topic, Partition: id}); s.turn.Owns(tp) {
				owned = append(owned, tp)
			}
		}
	}
	s.stats.track(owned)
	chosen := make(map[kafka.TopicPartition]mirror.Position)
	for _, tp := range owned {
		saved, _, err := s.positions.of(tp)
		if err != nil && !time.Now().Before(s.paused[tp].until) {
			s.pausePartition(tp, -1, fmt.Errorf("%w; %w again", err, mirror.ErrNeedsPosition))
		}
		s.stats.change(tp, func(p *partitionStats) {
			p.next, p.Stopped, p.reason = saved.Next, s.stopped[tp] != "", cmp.Or(s.stopped[tp], p.reason)
		})
		if !time.Now().Before(s.paused[tp].until) && s.stopped[tp] == "" {
			chosen[tp], s.writes[tp] = saved, cmp.Or(s.writes[tp], new(mirror.Writes))
		}
	}
	return chosen
}

// retryAt returns when the first pause ends that keeps a partition out of the session, or zero.
func (s *session) retryAt() (at time.Time) {
	for tp, h := range s.paused {
		waits := s.partitions[tp] == nil && s.stopped[tp] == "" && tp.Partition < s.plan.topics[tp.Topic].partitions
		if waits && (at.IsZero() || h.until.Before(at)) {
			at = h.until
		}
	}
	return at
}

// resume gives partitions their cursors, or pauses them.
func (s *session) resume(ctx context.Context, conf *clientconf.Config, saved map[kafka.TopicPartition]mirror.Position) {
	for tp, c := range s.awaited {
		if c.answered() {
			s.writes[tp].Completed()
			delete(s.awaited, tp)
		}
	}
	partitions := client.SortedPartitions(saved)
	both := s.lookAtBoth(ctx, partitions)
	s.markCompacted(ctx, both)
	s.prefetchBoth(ctx, both, s.positions, nil)
	resets, resetErr := s.resets(ctx, conf, client.SortedPartitions(both.sides[mirror.Upstream])...)
	cursors, errs := inParallel(partitions, func(tp kafka.TopicPartition) (*mirror.Cursor, error) {
		source, target, err := both.of(tp)
		if _, ok := resets[tp]; err != nil || !ok {
			return nil, cmp.Or(err, resetErr, errNoPartition)
		}
		if t := s.plan.topics[tp.Topic]; source.ID != t.id || target.ID != t.targetID {
			return nil, fkerr.InconsistentTopicID
		}
		return s.Resume(mirror.Start{Saved: saved[tp], Found: s.positions.record(tp) != nil, Source: source, Target: target,
			Reset: min(resets[tp], source.End), Writes: s.writes[tp]})
	})
	s.partitions, s.audited = make(map[kafka.TopicPartition]*partition), time.Now()
	for i, tp := range partitions {
		next := saved[tp].Next
		if c := cursors[i]; c != nil {
			p := s.newPartition(tp, c, saved[tp])
			next = c.Next
			if errs[i] == nil {
				s.partitions[tp] = p
			}
		}
		switch err := errs[i]; {
		case err == nil || errors.Is(err, mirror.ErrGap):
		case s.paused[tp].pause == 0 && (fkerr.IsRetriable(err) || errors.Is(err, errNoPartition)):
			s.paused[tp] = suspension{time.Now().Add(electionTime), electionTime}
		default:
			s.pausePartition(tp, next, err)
		}
	}
}

// electionTime is how long a partition may be without a leader before that is worth a line.
const electionTime = 500 * time.Millisecond

func (s *session) newPartition(tp kafka.TopicPartition, c *mirror.Cursor, saved mirror.Position) *partition {
	p := &partition{TopicPartition: tp, Cursor: c, topicPlan: s.plan.topics[tp.Topic], writes: s.writes[tp], remote: s.Remote(tp.Topic), key: s.PositionKey(tp)}
	p.batchBytes = s.batchLimits.Of(tp.Topic, p.batchBytes)
	if saved.TopicID != p.id && !saved.TopicID.IsZero() {
		s.retired[saved.TopicID] = time.Now()
	}
	s.collect(p)
	if !bytes.Equal(c.Record(nil).Extra, saved.Record(nil).Extra) {
		s.touch(p)
	}
	s.stats.change(tp, func(p *partitionStats) { p.next = c.Next })
	return p
}

// collect reports the findings of a partition's cursor, and queues its syncs.
func (s *session) collect(p *partition) {
	found := p.TakeFindings()
	for _, sync := range found.Syncs {
		s.syncs = append(s.syncs, mirror.SyncRecord(p.TopicPartition, sync))
	}
	s.report(p.TopicPartition, found)
}

// auditInterval is a guess. An audit that finds nothing takes five round trips to the target.
const auditInterval = 3 * time.Second

// audit compares the copies with their ledgers. What fails is left to the next audit.
func (s *session) audit(ctx context.Context) error {
	defer func() { s.audited = time.Now() }()
	ctx, cancel := context.WithTimeout(ctx, s.AdminTimeout)
	defer cancel()
	copies, _ := s.lookAtCopies(ctx, client.SortedPartitions(s.partitions)) // a write reports it
	maps.DeleteFunc(copies, func(tp kafka.TopicPartition, l *mirror.Log) bool { return s.partitions[tp].Confirm(l) })
	partitions := client.SortedPartitions(copies)
	if len(partitions) == 0 {
		return nil // a save would shift the next ones, and with them the offset syncs
	}
	// In a busy flow every audit follows a commit, so the next one would be too early as well.
	early := func(tp kafka.TopicPartition) bool { return s.partitions[tp].AwaitsMarker(copies[tp]) }
	for n := 0; n < 5 && slices.ContainsFunc(partitions, early) && client.Sleep(ctx, electionTime/5) == nil; n++ {
		again, _ := s.lookAtCopies(ctx, partitions)
		maps.Copy(copies, again)
	}
	originals, err := s.originals.look(ctx, partitions)
	both := logPairs{[2]logs{originals, copies}, err}
	s.markCompacted(ctx, both)
	s.copies.prefetch(ctx, copies, s.lastCopied(mirror.Downstream))
	restart, errs := inParallel(partitions, func(tp kafka.TopicPartition) (bool, error) {
		source, target, err := both.of(tp)
		if p := s.partitions[tp]; err == nil && target.ID == p.targetID {
			return p.Audit(source, target, p.writes)
		}
		return err == nil, err
	})
	for i, tp := range partitions {
		s.collect(s.partitions[tp])
		s.touch(s.partitions[tp])
		if !fkerr.IsRetriable(errs[i]) {
			s.logRetry("compare a copy with its source", errs[i])
		}
	}
	if slices.Contains(restart, true) {
		return errRestart
	}
	return s.save()
}

// resets returns the offsets that auto.offset.reset selects, and an error if one is missing.
func (s *session) resets(ctx context.Context, conf *clientconf.Config, partitions ...kafka.TopicPartition) (map[kafka.TopicPartition]kafka.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a partition without a leader delays the others
	defer cancel()
	found, err := s.source.offsets(ctx, partitions, conf.ResetTime(), s.ReadsCommitted())
	var old []kafka.TopicPartition // have no record that is as new as by_duration asks
	for tp, offset := range found {
		if offset < 0 {
			old = append(old, tp)
			delete(found, tp)
		}
	}
	ends, endErr := s.source.offsets(ctx, old, logEnd, s.ReadsCommitted())
	maps.Copy(found, ends)
	return found, cmp.Or(err, endErr)
}

// announceTopics writes a status record for each topic that the task writes to.
func (s *session) announceTopics(ctx context.Context) {
	for _, p := range s.partitions {
		if !s.announced[p.Topic] {
			s.announced[p.Topic] = true
			status := mirror.TopicStatus(mirror.SourceConnector, s.turn.Task, p.remote, time.Now())
			s.writer.TryProduce(context.WithoutCancel(ctx), internalRecord(s.Topics.Status.Name, status), nil)
		}
	}
}

// close closes the clients. A producer that waits for an answer stays open until ctx ends.
func (s *session) close(ctx context.Context) {
	if s.unanswered {
		producer := s.producer
		s.producer = nil
		s.background.Go(func() {
			defer producer.Close()
			_ = producer.Flush(ctx) // the chunks get the outcomes
		})
	}
	if s.inTransaction {
		// Readers of the target would wait for the transaction's timeout, or for the next session.
		ctx, cancel := context.WithTimeout(s.turn.grace, time.Second)
		defer cancel()
		if s.producer.AbortBufferedRecords(ctx) == nil {
			_ = s.producer.EndTransaction(ctx, kgo.TryAbort) // the next session aborts it otherwise
		}
	}
	for _, c := range []*cluster{s.consumer, s.producer} {
		if c != nil {
			c.Close()
		}
	}
}

// run copies until ctx ends or something fails, and then saves what can be saved.
func (s *session) run(ctx context.Context) (err error) {
	for err == nil && ctx.Err() == nil {
		if !s.saveAt.IsZero() && !time.Now().Before(s.saveAt) {
			err = s.save()
		} else if !s.inTransaction && time.Since(s.audited) >= auditInterval {
			err = s.audit(ctx)
		} else {
			err = s.round(ctx)
		}
	}
	// A failed write leaves a transaction that can only be aborted.
	if err == nil || err == errRestart || !s.ExactlyOnce {
		if saveErr := s.save(); saveErr != nil {
			return saveErr
		}
	}
	if err == errRestart || err == errPaused {
		return nil
	}
	return err
}

// round copies what the consumer has fetched.
func (s *session) round(ctx context.Context) error {
	deadline := s.audited.Add(auditInterval)
	if !s.saveAt.IsZero() && (s.inTransaction || s.saveAt.Before(deadline)) {
		deadline = s.saveAt
	}
	poll, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	var chunks []*chunk
	var trouble error
	for _, fetch := range s.consumer.PollFetches(poll) {
		for _, t := range fetch.Topics {
			for i := range t.Partitions {
				c, err := s.accept(&t, &t.Partitions[i])
				trouble = cmp.Or(trouble, err)
				if c != nil {
					chunks = append(chunks, c)
				}
			}
		}
	}
	s.budget.nextRound(s.consumer.Client, chunks)
	defer s.budget.endRound()
	if !s.sameSource(ctx, chunks) {
		return cmp.Or(trouble, errRestart)
	}
	return cmp.Or(s.copy(chunks), trouble)
}

// accept returns the records of a partition in a fetch, unless they don't follow the copied ones.
func (s *session) accept(t *kgo.FetchTopic, fetched *kgo.FetchPartition) (*chunk, error) {
	p := s.partitions[kafka.TopicPartition{Topic: t.Topic, Partition: fetched.Partition}]
	switch {
	case p == nil:
		if fetched.Err != nil && !isAny(fetched.Err, context.Canceled, context.DeadlineExceeded) {
			s.logRetry("fetch", fetched.Err)
		}
		return nil, nil
	case t.TopicID != p.id && t.TopicID != (kafka.TopicID{}):
		return nil, fmt.Errorf("%s has another id than when the session began", t.Topic)
	case len(fetched.Records) == 0:
		return nil, s.fetchFailed(p, fetched.Err)
	}
	records := fetched.Records
	accept, goOn, err := p.Fetched(mirror.Fetch{First: records[0].Offset, Last: records[len(records)-1].Offset,
		LogStart: fetched.LogStartOffset, HighWatermark: fetched.HighWatermark, Failed: fetched.Err != nil})
	switch {
	case err != nil:
		return nil, s.fetchFailed(p, err)
	case !accept:
		return nil, errRestart
	case !goOn:
		err = errRestart
	}
	return newChunk(p, records), err
}

func (s *session) fetchFailed(p *partition, err error) error {
	if err == nil || errors.Is(err, client.ErrOverBudget) {
		return nil
	}
	switch mirror.FetchFailed(ownError(err)) {
	case mirror.FindGap:
		// The next session finds the gap. The pause avoids a busy loop if it finds none.
		s.paused[p.TopicPartition] = suspension{until: time.Now().Add(electionTime)}
		return errRestart
	case mirror.RefreshTopics:
		select {
		case s.replan <- struct{}{}:
		default:
		}
		return nil
	case mirror.Refetch:
		return nil
	case mirror.PauseDamaged:
		ctx, cancel := context.WithTimeout(s.turn.grace, time.Second) // the other partitions wait
		defer cancel()
		found, _ := s.originals.look(ctx, []kafka.TopicPartition{p.TopicPartition}) // the advice does without
		err = fmt.Errorf("%w; %w", err, mirror.DamageAdvice(found[p.TopicPartition], p.Next))
	}
	s.pausePartition(p.TopicPartition, p.Next, fmt.Errorf("fetch from %s: %w", s.Source, err))
	return errRestart
}

// touch notes that a partition's position has changed.
func (s *session) touch(p *partition) {
	if !p.changed {
		p.changed, s.changed = true, append(s.changed, p)
	}
	if s.saveAt.IsZero() {
		s.saveAt = time.Now().Add(min(s.SaveInterval, s.producer.conf.Duration("transaction.timeout.ms")/2))
	}
}

func (s *session) begin() error {
	if !s.ExactlyOnce || s.inTransaction {
		return nil
	}
	s.inTransaction = true
	return s.producer.BeginTransaction()
}

// patiently returns the context for one write. It outlives the session, so that a stop or a new
// plan doesn't cut off a write whose records would then be copied again.
func (s *session) patiently() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.turn.grace, s.producer.conf.Duration("request.timeout.ms"))
}

// save writes the positions that have changed. With exactly-once it commits the transaction.
func (s *session) save() error {
	if len(s.changed) == 0 {
		return nil
	}
	if !s.turn.leased() {
		return errLeaseOver
	}
	began := time.Now()
	ctx, cancel := s.patiently()
	defer cancel()
	var records []mirror.Record
	for _, p := range s.changed {
		records = append(records, p.Save().Record(p.key))
	}
	writer := s.writer
	if s.ExactlyOnce {
		writer = s.producer
	}
	if err := s.begin(); err != nil {
		return err
	}
	if err := writer.write(ctx, s.Topics.Positions.Name, records...); err != nil {
		return err
	}
	if s.ExactlyOnce {
		s.inTransaction = false
		if err := s.producer.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return fmt.Errorf("commit the transaction: %w", err)
		}
	}
	for _, p := range s.changed {
		s.collect(p)
		p.changed = false
	}
	s.publishSyncs()
	s.changed, s.saveAt = s.changed[:0], time.Time{}
	s.stats.saved(time.Since(began))
	return nil
}

// publishSyncs doesn't wait. If the syncs topic is slow it drops syncs, and groups then read more
// records twice.
func (s *session) publishSyncs() {
	for _, r := range s.syncs {
		if !s.EmitSyncs {
			break
		}
		s.syncWriter.TryProduce(context.Background(), internalRecord(s.Topics.Syncs.Name, r), s.syncWritten)
	}
	s.syncs = s.syncs[:0]
}

// topicReplaced lists the errors after which franz-go has to forget a topic. It never writes to a
// topic that was created again.
var topicReplaced = []error{fkerr.UnknownTopicID, fkerr.UnknownTopicOrPartition}

func (f *flow) syncWritten(_ *kgo.Record, err error) {
	if isAny(err, topicReplaced...) {
		f.syncsReplaced.Store(true)
	}
	if err != nil && !isAny(err, kgo.ErrClientClosed, kgo.ErrMaxBuffered) {
		f.logRetry("write offset syncs to "+strconv.Quote(f.Topics.Syncs.Name), err)
	}
}
