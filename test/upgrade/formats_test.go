package upgrade

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/insight/activity"
	"github.com/highwater/highwater/internal/insight/charts"
	"github.com/highwater/highwater/internal/insight/isrchanges"
	"github.com/highwater/highwater/internal/insight/lag"
	"github.com/highwater/highwater/internal/insight/timeline"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/log/border"
	"github.com/highwater/highwater/internal/log/cut"
	"github.com/highwater/highwater/internal/log/disk"
	"github.com/highwater/highwater/internal/log/ledger"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/log/loss"
	"github.com/highwater/highwater/internal/log/storage"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/positions"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/metadata/undelete"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/quorum/raftloop"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/standby"
	"github.com/highwater/highwater/internal/testkit/pin"
	"github.com/highwater/highwater/internal/tiered"
	"github.com/highwater/highwater/internal/zookeeper/migration"
)

// TestFormats pins what we store and send. Packages with unexported formats have such a test too.
func TestFormats(t *testing.T) {
	all := pin.Formats{
		"pair's state":             pin.JSON[pair.State](),
		"pair's fork":              pin.JSON[pair.Fork](),
		"lost end":                 pin.JSON[positions.LostEnd](),
		"added partitions":         pin.JSON[positions.Addition](),
		"moved position":           pin.JSON[positions.Move](),
		"kept topic":               pin.JSON[undelete.Topic](),
		"kept layout":              pin.JSON[undelete.Layout](),
		"kept outcome":             pin.JSON[undelete.Outcome](),
		"kept query":               pin.JSON[undelete.Query](),
		"kept report":              pin.JSON[undelete.Report](),
		"kept command":             pin.JSON[undelete.Command](),
		"kept ending":              pin.JSON[undelete.Ending](),
		"standby query":            pin.JSON[standby.Query](),
		"standby answer":           pin.JSON[standby.Answer](),
		"standby command":          pin.JSON[standby.Command](),
		"standby outcome":          pin.JSON[standby.Outcome](),
		"safeguards":               pin.JSON[safeguard.Status](),
		"ignored minimum":          pin.JSON[safeguard.IgnoredMinISR](),
		"replacement's move":       pin.JSON[safeguard.Move](),
		"backlog":                  pin.JSON[balance.Backlog](),
		"directory facts":          pin.JSON[balance.DirFacts](),
		"finding":                  pin.JSON[repair.Finding](),
		"skip":                     pin.JSON[repair.Skip](),
		"revive":                   pin.JSON[repair.Revive](),
		"revival":                  pin.JSON[repair.Revival](),
		"migration status":         pin.JSON[migration.Status](),
		"mirror's task":            pin.JSON[mirror.TaskState](),
		"promotion's cut":          pin.JSON[standby.CutState](),
		"pair's incomplete copies": pin.JSON[standby.Incomplete](),
		"pair's held deletions":    pin.JSON[pair.PartitionDeletions](),
		"cut of kept topics":       pin.JSON[cut.Kept](),
		"note of silent brokers":   pin.JSON[hints.Note](),
		"overload":                 pin.JSON[admission.Overload](),
		"clean stop":               pin.JSON[extension.CleanStop](),
		"unreached voter":          pin.JSON[extension.UnreachedVoter](),
		"accepted loss":            pin.JSON[repair.AcceptedLoss](),
		"loss":                     pin.JSON[loss.Loss](),
		"acknowledged losses":      pin.JSON[loss.Acknowledgement](),
		"span":                     pin.JSON[repair.Span](),
		"border":                   pin.JSON[border.Border](),
		"listed abort":             pin.JSON[repair.ListedAbort](),
		"remote findings":          pin.JSON[tieredmsg.Findings](),
		"tiered resume":            pin.JSON[tieredmsg.Resume](),
		"tiered resumption":        pin.JSON[tieredmsg.Resumption](),
		"tiered skip":              pin.JSON[tieredmsg.Skip](),
		"tiered loss":              pin.JSON[tieredmsg.Loss](),
		"tiered adoption":          pin.JSON[safeguard.Adoption](),
		"backup's summary":         pin.JSON[backup.Summary](),
		"backup's state":           pin.JSON[archive.State](),
		"memory shortage":          pin.JSON[admission.MemoryShortage](),
		"last decision":            pin.JSON[extension.Decision](),
		"clients query":            pin.JSON[activity.Query](),
		"clients report":           pin.JSON[activity.Report](),
		"history query":            pin.JSON[charts.Query](),
		"history report":           pin.JSON[charts.Report](),
		"ISR changes query":        pin.JSON[isrchanges.Query](),
		"ISR changes page":         pin.JSON[isrchanges.Page](),
		"timeline query":           pin.JSON[timeline.Query](),
		"timeline report":          pin.JSON[timeline.Report](),
		"lag query":                pin.JSON[lag.Query](),
		"lag report":               pin.JSON[lag.Report](),

		"quorum-state, version 0": quorumState(0, ".KRaftVersion", ".Voted.Directory"),
		"quorum-state, version 1": quorumState(1, ".Voters"),
		"remote segment":          remoteSegment(t, tiered.CopyStarted, ".State"),
		"remote segment's update": remoteSegment(t, tiered.DeleteStarted, ".Start", ".Last", ".Epochs", ".Size", ".MaxTimestamp", ".TxnIndexEmpty"),
	}
	for name, text := range names() {
		all[name] = pin.Text(text)
	}
	pin.Check(t, all)
}

func quorumState(version int16, notStored ...string) pin.Format {
	return pin.Codec[raft.Election]{
		Encode:    func(e raft.Election) []byte { return raftloop.AppendQuorumState(nil, e) },
		Decode:    raftloop.ParseQuorumState,
		MakeValid: func(e *raft.Election) { e.KRaftVersion = version },
		NotStored: append(notStored, ".HadOthers", ".VoteLost"),
	}.Format()
}

func remoteSegment(t *testing.T, state tiered.State, notStored ...string) pin.Format {
	return pin.Codec[tiered.Segment]{
		Encode: func(s tiered.Segment) []byte {
			b, err := tiered.Encode(&s)
			if err != nil {
				t.Fatal(err)
			}
			return b
		},
		Decode: func(b []byte) (tiered.Segment, error) {
			r, err := tiered.Decode(b)
			return r.Segment, err
		},
		MakeValid: func(s *tiered.Segment) { s.State = state },
		NotStored: append(notStored, ".Doomed", ".Missing", ".Doubted", ".Fork"),
	}.Format()
}

// names returns keys, constants, and bytes in hexadecimal.
func names() map[string]string {
	id, image := kafka.UUID{1, 15: 2}, metadata.Empty()
	topic, forks := undelete.Topic{ID: id, Name: "t"}, []pair.Fork{{}}
	tp, copyLog := kafka.TopicPartition{Topic: "t", Partition: 3}, mirror.CopyLog{HasEpoch: true, CopyID: id, CopyEpoch: 4}
	position := mirror.Position{Last: 9, Next: 11, Epoch: 2, TopicID: id, Downstream: 7, Run: 3, End: 20, Copy: mirror.Ledger{
		Valid: true, ID: id, Epoch: 4, Audited: 21, Written: 22, Since: 23, End: 24, Adopted: 25, Complete: 26, ReusedFrom: 27, ReusedTo: 28,
		Producer: 29, StaleFrom: 30, StaleTo: 31, Ranges: []mirror.Range{{Kind: mirror.Foreign, Start: 32, End: 33}, {Kind: mirror.Early, Next: 34}, {Kind: mirror.Unseen}},
		LastCopied: [2]mirror.KnownRecord{{Offset: 35, Content: 36, Timestamp: 37}, {Offset: 38, Content: 39, Timestamp: 40}},
	}}
	logEnd := extension.LogEnd{LeaderEpoch: 4, End: 300, Epochs: []extension.EpochEnd{{Epoch: 2, End: 200}}}
	logEnd.TopicID, logEnd.Partition = id, 3
	return map[string]string{
		"keys of a kept topic": keysOf(append(topic.Write(undelete.Layout{}), topic.Ended(image, undelete.Outcome{Producer: 7}))),
		"keys of a pair":       keysOf(new(pair.State).Write(image, map[pair.List][]pair.Fork{pair.Receipt: forks, pair.Rewinds: forks, standby.ReachedEnds: forks})),
		"keys of a replacement": words(safeguard.Notes.Name, safeguard.ObstacleNote, safeguard.AnyUncleanNote,
			safeguard.NoteKey(safeguard.MoveNote, id, 3), safeguard.NoteKey(safeguard.UncleanNote, id, 3)),
		"special numbers": words(undelete.ForGood, pair.UnknownEnd, extension.RepairReplicaID),
		"roles":           words(pair.None, pair.Primary, pair.Frozen, pair.Standby, pair.Promoting, pair.Fenced),
		"standby's verbs": words(standby.Follow, standby.Switch, standby.Promote, standby.Rejoin, standby.Detach),
		"standby's queries": words(standby.AskStatus, standby.AskOrder, standby.AskState, standby.AskCurrent, standby.AskCatalog,
			standby.AskReceipt, standby.AskBroker, standby.AskCluster, standby.AskPair, standby.AskReach, standby.AskSignpost, standby.ErrChanged),
		"migration's steps": words(migration.None, migration.Waiting, migration.Copying, migration.Syncing, migration.DualWrite,
			migration.RollingBack, migration.RolledBack, migration.Done),
		"migration's reasons": words(migration.ForZooKeeper, migration.ForZnode, migration.ForOtherQuorum, migration.ForController,
			migration.ForRegistration, migration.ForBroker, migration.ForAnswer, migration.ForMode, migration.Outdated),
		"special names": words(extension.SilenceFeature, extension.MinISRFeature, extension.SafeguardsFeature, extension.DisksRackPrefix,
			extension.UncommittedRack, extension.RollSoftware, extension.RollingSoftware, extension.BackupLogger, extension.MirrorHeader, extension.LocalClient),
		"tags": tagsOf(extension.MissedBrokers, extension.DiskHealth, calls.MigrationStatus, extension.DamagedOffsets, extension.BytesToCopy,
			extension.ImpairedDir, extension.FullDir, extension.Safeguards, calls.SkipLost, calls.ReviveDir, calls.KeptTopics,
			calls.Undelete, calls.KeptOutcome, extension.CompactedLog, extension.SameLog, calls.Standby, calls.StandbyCommand),
		"incomplete directory": extension.IncompleteDir(300).String(),
		"files": words(logfile.SegmentListFile, logfile.KeptFile, logfile.TieredFile, logfile.LostEpochsFile, logfile.CopyDir, logfile.AsideSuffix,
			storage.DivergedSuffix, storage.ScrubFile, disk.ReserveFile, disk.ProbeFile),
		"boot file": storage.BootFile,
		"marks of missing records": words(storage.IsMissingMark("00000000000000000005.missing-end.deleted"),
			storage.IsMissingMark("00000000000000000005.missing-segment.deleted")),
		"names since 0.5.0": words(pair.Restoring, pair.Cut, standby.AskLogs, hints.NoteKey, extension.HintsFeature, extension.ConsoleClient,
			extension.RankedDir, logfile.ResumeFile, pair.MarkerTimeUnknown, pair.MarkerTimeOfDecision, pair.MarkerTimeOfAppend),
		"tags since 0.5.0": tagsOf(extension.LogEnds, extension.RemoteFindings, extension.Overloads, calls.AcceptLoss, calls.ResumeTiered,
			extension.ListedAborts, reserved(18521), extension.LogEpoch, extension.RestoreBatches, extension.UnreachedVoters, extension.DecisionTime),
		"marks since 0.5.0": words(storage.IsMissingMark("00000000000000000005.missing-tail.deleted"),
			storage.IsMissingMark("00000000000000000005.missing-waived.deleted")),
		"tags since 0.6.0": tagsOf(calls.ISRChanges, extension.MemoryShortage, extension.ConversionWaits, calls.Clients, calls.Timeline,
			calls.History, extension.LastDecision, calls.GroupLag, calls.LagFacts, extension.LostLog),
		"minimum since 0.6.0": words(extension.FileMinISRFeature, extension.FileFactorFeature, tagsOf(extension.IgnoredMinISR), safeguard.MinISRNote,
			safeguard.ByNobody.Note(1), safeguard.ByFiles.Note(2), safeguard.ByCommand.Note(3)),
		"lists since 0.6.0":     words(standby.IncompleteList, pair.Deletions, pair.KeptCuts),
		"border since 0.6.0":    words(logfile.BorderFile, tagsOf(extension.LogBorder, extension.FetchBorder)),
		"stores since 0.7.0":    tagsOf(calls.RefusedStores),
		"headers since 0.7.0":   words(logfile.HeaderIndexSuffix),
		"epochs since 0.6.0":    tagsOf(extension.GapEpochs),
		"stops since 0.6.0":     tagsOf(extension.CleanStopExcept),
		"marks since 0.6.0":     words(strings.HasSuffix(".first-copy-from-3.deleted", logfile.DeletedSuffix), storage.EarlierCopyInfix), // a start removes the first
		"deletions since 0.7.0": words(logfile.DeletionsFile, tagsOf(extension.FetchDeletions)),
		"tiers since 0.6.0":     words(safeguard.AcceptedLossNote, tagsOf(calls.SkipRemote, calls.AdoptTiered)),
		"facts about positions": words(positions.Resource.Name, positions.LostEndKeys, positions.AdditionKeys, positions.NewestKey,
			tagsOf(extension.ReportedEnd, extension.LeadersEnd, extension.MovedBack, extension.KnownFacts, extension.CommitExpiry)),
		"first unfinished": tagsOf(extension.FirstUnfinished),
		"durable crash":    words(logfile.RunFile, tagsOf(extension.CrashExcept)),
		"start can wait":   tagsOf(extension.StartCanWait),
		"end of tiering":   words(extension.TieredEndingFeature, safeguard.EndsWithoutStore, safeguard.EndsWithReports),
		"uncleanable log":  tagsOf(extension.UncleanableLog),
		"placement":        words(extension.RackFeaturePrefix, tagsOf(extension.NearlyFull, extension.ControllerRacks, extension.Traffic, extension.Disks)),
		"handover": words(extension.HandoverFeature, safeguard.HandoverKey(1, 2, 3),
			safeguard.HandoverText([]kafka.TopicIDPartition{{TopicID: kafka.TopicID{1}, Partition: 2}, {Partition: 3}}), tagsOf(extension.Prepared),
			logfile.EarlyAcksFile, storage.EarlyAcksInfix, loss.AcksOne),
		"tail after a crash": storage.CrashInfix,
		"unsaved tail":       tagsOf(extension.UnsavedTail),
		"losses": words(ledger.File, tagsOf(extension.Losses, calls.AcknowledgeLoss),
			loss.Missing, loss.Torn, loss.Differs, loss.SyncedEnd, loss.Unsynced, loss.Truncated, loss.NotCopied, loss.Unlisted),
		"end of a log":        hex.EncodeToString(logEnd.AppendTo(nil)),
		"mirror's position":   hex.EncodeToString(position.Record(nil).Extra),
		"mirror's checkpoint": hex.EncodeToString(mirror.Checkpoint{CopyLog: copyLog}.Record().Extra),
		"mirror's sync":       hex.EncodeToString(mirror.SyncRecord(tp, mirror.Sync{Run: 3, TopicID: id, Repeated: true, CopyLog: copyLog, Epoch: 5, Own: 6}).Extra),
	}
}

func words(all ...any) string { return fmt.Sprint(any(all)) }

func keysOf(records []*schema.ConfigRecord) string {
	var keys []any
	for _, r := range records {
		keys = append(keys, fmt.Sprintf("%d/%s:%s", r.ResourceType, r.ResourceName, r.Name))
	}
	return words(keys...)
}

// reserved stands for a field that is gone.
type reserved uint32

func (r reserved) Tag() uint32 { return uint32(r) }

func tagsOf(fields ...interface{ Tag() uint32 }) string {
	var numbers []any
	for _, f := range fields {
		numbers = append(numbers, f.Tag())
	}
	return words(numbers...)
}
