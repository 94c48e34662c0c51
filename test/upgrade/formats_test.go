package upgrade

import (
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/balance"
	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/cluster/migration"
	"github.com/highwater/highwater/internal/cluster/standby"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/maintenance/backup"
	"github.com/highwater/highwater/internal/maintenance/backup/archive"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/kept"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/metadata/safeguard"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/partition/disk"
	"github.com/highwater/highwater/internal/partition/logfile"
	"github.com/highwater/highwater/internal/partition/repair"
	"github.com/highwater/highwater/internal/partition/storage"
	"github.com/highwater/highwater/internal/partition/tiered"
	"github.com/highwater/highwater/internal/quota/admission"
	"github.com/highwater/highwater/internal/schema"
)

var writeFormats = flag.String("write-formats", "", "write the formats of this version to this file, for a release")

// formats is what a release stores and sends of its own.
type formats struct {
	JSON  map[string]json.RawMessage // a value of each type, with all of its fields
	Names map[string]string          // keys, constants, and bytes in hexadecimal
}

// jsonTypes returns a pointer to each type that is stored or sent as JSON.
func jsonTypes() map[string]any {
	return map[string]any{
		"pair's state": new(pair.State), "pair's fork": new(pair.Fork),
		"kept topic": new(kept.Topic), "kept layout": new(kept.Layout), "kept outcome": new(kept.Outcome),
		"kept query": new(kept.Query), "kept report": new(kept.Report), "kept command": new(kept.Command), "kept ending": new(kept.Ending),
		"standby query": new(standby.Query), "standby answer": new(standby.Answer),
		"standby command": new(standby.Command), "standby outcome": new(standby.Outcome),
		"safeguards": new(safeguard.Status), "replacement's move": new(safeguard.Move), "backlog": new(balance.Backlog),
		"finding": new(repair.Finding), "skip": new(repair.Skip), "revive": new(repair.Revive), "revival": new(repair.Revival),
		"migration status": new(migration.Status), "mirror's task": new(mirror.TaskState),
		"promotion's cut": new(standby.Cutting), "note of silent brokers": new(hints.Note), "overload": new(admission.Overload),
		"unreached voter": new(extension.UnreachedVoter), "accepted loss": new(repair.AcceptedLoss),
		"span": new(repair.Span), "listed abort": new(repair.ListedAbort),
		"remote findings": new(tiered.Findings), "tiered resume": new(tiered.Resume), "tiered resumption": new(tiered.Resumption),
		"backup's summary": new(backup.Summary), "backup's state": new(archive.State),
	}
}

func names() map[string]string {
	id, image := kafka.UUID{1, 15: 2}, metadata.Empty()
	topic, forks := kept.Topic{ID: id, Name: "t"}, []pair.Fork{{}}
	tp, copyLog := kafka.TopicPartition{Topic: "t", Partition: 3}, mirror.CopyLog{HasEpoch: true, CopyID: id, CopyEpoch: 4}
	position := mirror.Position{Last: 9, Next: 11, Epoch: 2, TopicID: id, Downstream: 7, Run: 3, End: 20, Copy: mirror.Ledger{
		Valid: true, ID: id, Epoch: 4, Audited: 21, Written: 22, Since: 23, End: 24, Adopted: 25, Complete: 26, ReusedFrom: 27, ReusedTo: 28,
		Producer: 29, StaleFrom: 30, StaleTo: 31, Ranges: []mirror.Range{{Kind: mirror.Foreign, Start: 32, End: 33}, {Kind: mirror.Early, Next: 34}, {Kind: mirror.Unseen}},
		LastCopied: [2]mirror.KnownRecord{{Offset: 35, Content: 36, Timestamp: 37}, {Offset: 38, Content: 39, Timestamp: 40}},
	}}
	logEnd := extension.LogEnd{LeaderEpoch: 4, End: 300, Epochs: []extension.EpochEnd{{Epoch: 2, End: 200}}}
	logEnd.TopicID, logEnd.Partition = id, 3
	return map[string]string{
		"keys of a kept topic": keysOf(append(topic.Write(kept.Layout{}), topic.Ended(image, kept.Outcome{Producer: 7}))),
		"keys of a pair":       keysOf(new(pair.State).Write(image, map[pair.List][]pair.Fork{pair.Receipt: forks, pair.Rewinds: forks, standby.Reached: forks})),
		"keys of a replacement": words(safeguard.Notes.Name, safeguard.ObstacleNote, safeguard.AnyUncleanNote,
			safeguard.NoteKey(safeguard.MoveNote, id, 3), safeguard.NoteKey(safeguard.UncleanNote, id, 3)),
		"special numbers": words(kept.ForGood, pair.UnknownEnd, extension.RepairReplicaID),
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
		"tags": tagsOf(extension.MissedBrokers, extension.DiskHealth, extension.MigrationStatus, extension.DamagedOffsets, extension.BytesToCopy,
			extension.ImpairedDir, extension.FullDir, extension.Safeguards, extension.SkipLost, extension.ReviveDir, extension.KeptTopics,
			extension.Undelete, extension.KeptOutcome, extension.CompactedLog, extension.SameLog, extension.StandbyQuery, extension.StandbyCommand),
		"incomplete directory": extension.IncompleteDir(300).String(),
		"files": words(logfile.SegmentListFile, logfile.KeptFile, logfile.TieredFile, logfile.LostEpochsFile, logfile.CopyDir, logfile.AsideSuffix,
			storage.DivergedSuffix, storage.ScrubFile, disk.ReserveFile, disk.ProbeFile),
		"marks of missing records": words(storage.IsMissingMark("00000000000000000005.missing-end.deleted"),
			storage.IsMissingMark("00000000000000000005.missing-segment.deleted")),
		"names since 0.5.0": words(pair.Restoring, pair.Cut, standby.AskLogs, hints.NoteKey, extension.HintsFeature, extension.ConsoleClient,
			extension.RankedDir, logfile.ResumeFile, pair.MayStamp, pair.Stamps, pair.DoesNotStamp),
		"tags since 0.5.0": tagsOf(extension.LogEnds, extension.RemoteFindings, extension.Overloads, extension.AcceptLoss, extension.ResumeTiered,
			extension.ListedAborts, extension.DoubtedOffsets, extension.LogEpoch, extension.RestoreBatches, extension.UnreachedVoters, extension.DecisionTime),
		"marks since 0.5.0": words(storage.IsMissingMark("00000000000000000005.missing-tail.deleted"),
			storage.IsMissingMark("00000000000000000005.missing-waived.deleted")),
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

func tagsOf(fields ...extension.Field) string {
	var numbers []any
	for _, f := range fields {
		var tags kmsg.Tags
		f.SetIf(&tags, true)
		tags.Each(func(tag uint32, _ []byte) { numbers = append(numbers, tag) })
	}
	return words(numbers...)
}

// TestFormats decodes what each release has written, and encodes it again. A field may be added,
// but none may change its name or its type.
func TestFormats(t *testing.T) {
	if *writeFormats != "" {
		if err := os.WriteFile(*writeFormats, append(encode(t, currentFormats(t)), '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	files, _ := filepath.Glob("testdata/formats-*.json") // the pattern is valid
	if len(files) == 0 {
		t.Fatal("no release has a file of formats")
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var released formats
		decode(t, text, &released)
		for name, want := range released.Names {
			if got := names()[name]; got != want {
				t.Errorf("%s: %s:\n got %s\nwant %s", file, name, got, want)
			}
		}
		for name, golden := range released.JSON {
			var got, want any
			value := jsonTypes()[name]
			decode(t, golden, value)
			decode(t, golden, &want)
			decode(t, encode(t, value), &got)
			compareJSON(t, file+": "+name, got, want)
		}
	}
}

func encode(t *testing.T, v any) []byte {
	text, err := json.MarshalIndent(v, "", "\t")
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func decode(t *testing.T, text []byte, into any) {
	if err := json.Unmarshal(text, into); err != nil {
		t.Fatalf("%T: %v", into, err)
	}
}

// compareJSON allows further fields in got.
func compareJSON(t *testing.T, path string, got, want any) {
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for name, value := range want {
			compareJSON(t, path+"."+name, fields[name], value)
		}
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			t.Errorf("%s is %v, want %v", path, got, want)
			return
		}
		for i := range want {
			compareJSON(t, path, list[i], want[i])
		}
	default:
		if got != want {
			t.Errorf("%s is %v, want %v", path, got, want)
		}
	}
}

func currentFormats(t *testing.T) formats {
	f := formats{JSON: map[string]json.RawMessage{}, Names: names()}
	for name, value := range jsonTypes() {
		fill(reflect.ValueOf(value).Elem())
		f.JSON[name] = encode(t, value)
	}
	return f
}

// fill leaves no field empty, so that the encoder omits none. Only a struct inside its own type
// stays empty.
func fill(v reflect.Value, outer ...reflect.Type) {
	switch v.Kind() {
	case reflect.Struct:
		if slices.Contains(outer, v.Type()) {
			return
		}
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				fill(v.Field(i), append(outer, v.Type())...)
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), outer...)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), outer...)
	case reflect.Array:
		fill(v.Index(0), outer...)
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key)
		fill(value, outer...)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(7).Convert(v.Type()))
	}
}
