package sim

import (
	"time"

	"github.com/highwater/highwater/internal/testkit/mutant"
)

// smallMutant is a mutant with one edit.
type smallMutant struct {
	name, rule string
	edit       mutant.Edit
	run        simulation
}

// lossMutants break rules of the packages metalog and logdirs.
func lossMutants() []smallMutant {
	const (
		opening, refetch = "maintenance/metalog/start.go", "maintenance/metalog/refetch.go"
		trust, revival   = "node/logdirs/trust.go", "node/logdirs/revival.go"
		restart          = "cluster/controller/restart.go"
	)
	m := metadataLosses
	// With min.insync.replicas=3, each replica that leaves the ISR is an eligible leader.
	eligible := func(_ *RaftConfig, d *DataConfig) {
		d.MinISR, d.Operations.Synced, d.Operations.ReassignEvery = 3, false, 0
	}
	short := losing("plain/stopped/newest/cut-between", eligible)
	revived := losing("plain/disk", eligible)
	restarted := losing("plain/disk", func(c *RaftConfig, d *DataConfig) { eligible(c, d); c.StopEvery = 2 * time.Second })
	return []smallMutant{
		{"EmptyMetadataVotes", "a metadata log without the format's checkpoint is lost", mutant.Edit{opening, `records || formatted ||`, `true || formatted ||`}, m["Wiped"]},
		{"ShortMetadataVotes", "a metadata log below its recovery point lacks records", mutant.Edit{opening, `if end >= synced {`, `if true {`}, m["Short"]},
		{"OpenRemovedMetadata", "a lost metadata log is noticed before a new one is created", mutant.Edit{opening, `case synced > 0:`, `case false:`}, m["OnlyCopyRemoved"]},
		{"OnlyControllerFetches", "the only controller doesn't start without its metadata", mutant.Edit{opening, `if s.SoleVoter() {`, `if false {`}, m["OnlyCopyShort"]},
		{"IgnoreOwnPartitions", "partitions prove that there was metadata", mutant.Edit{opening, `case !records:`, `case !records: return false, nil; case false:`}, m["OnlyCopyWiped"]},
		{"MetadataWithoutTopics", "partitions prove that the metadata had topics", mutant.Edit{opening, `case !s.Files.NamesTopics():`, `case false:`}, m["OnlyCopyWithoutTopics"]},
		{"RefetchAfterAnyError", "only a damaged metadata log is set aside", mutant.Edit{refetch, `if !r.Files.IsDamage(err) {`, `if false {`}, m["Unreadable"]},
		{"BrokerKeepsDamage", "a broker needs no evidence to fetch its metadata again", mutant.Edit{refetch, `if !r.Controller {`, `if false {`}, m["DamagedBroker"]},
		{"RefetchWithoutMajority", "a controller gives up its log only if the others have a quorum", mutant.Edit{refetch, `err = refetch.Add(q); err == nil`, `err = refetch.Add(q); true`}, m["DamagedWithoutMajority"]},
		{"RefetchWithTwoListed", "one of two listed voters keeps its log", mutant.Edit{refetch, `len(r.Voters) == 2`, `false`}, m["DamagedWithTwoListed"]},
		{"RefetchWithoutEpoch", "a controller without quorum-state keeps its log", mutant.Edit{refetch, `own.Epoch < 0`, `false`}, m["DamagedWithoutEpoch"]},
		{"RefetchWithoutSample", "a log that can't be compared is kept", mutant.Edit{refetch, `if sample == nil {`, `if sample == nil { return nil }; if false {`}, m["DamagedThroughout"]},
		{"RefetchOtherHistory", "the leader must have a batch of the damaged log", mutant.Edit{refetch, `case bytes.HasPrefix(`, `case true || bytes.HasPrefix(`}, m["DamagedWithOtherHistory"]},
		{"RefetchOnlyOldSample", "a later batch proves a common history too", mutant.Edit{refetch, `if !errors.As(err, &gone) {`, `if true {`}, m["DamagedBeforeOthersBegin"]},
		{"KeepBootstrapFile", "a controller that has set its log aside doesn't look newly formatted", mutant.Edit{"quorum/raftloop/stored.go", `if controller {`, `if false {`}, m["Damaged"]},

		{"ShortLogIsClean", "a short log registers as after a crash", mutant.Edit{trust, `maps.Keys(s.Short))`, `maps.Keys(s.Short))[:len(lost)]`}, short},
		{"MissingLogIsClean", "a vanished log registers as after a crash", mutant.Edit{trust, `storage.VanishedLogs(s.Dirs)`, `storage.VanishedLogs(nil)`}, losing("plain/stopped/every", eligible)},
		{"VouchForUnsynced", "an unsynced topic leaves the ELR after a crash", mutant.Edit{trust, `append(crash.Unsynced, run.Unsynced...)`, `nil`}, afterOutage("str.*", (*outage).leavesELR)},
		{"VouchAfterRestore", "a broker whose metadata has gone back can't vouch", mutant.Edit{restart, `|| restored ||`, `|| (restored && false) ||`}, afterOutage("", (*outage).snapshot)},
		{"VouchedUncompared", "a vouched replica is compared before it leads", mutant.Edit{restart, `better == nil {`, `better = nil; true {`}, afterOutage("", (*outage).compared)},
		{"OneCleanDirectory", "a shutdown is clean only if it was in all directories", mutant.Edit{trust, `if !clean || disagrees {`, `if _ = disagrees; !clean && i > 0 {`}, restarted},
		{"HideFailedDirectory", "the controller hears of a failed directory", mutant.Edit{trust, `report(d.ID)`, ``}, revived},
		{"ReviveAsEligible", "replicas are reported as lost before their directory returns", mutant.Edit{revival, `r.reportLost(withoutDir)`, `r.reportLost(nil)`}, revived},
		{"ReviveBeforeFailure", "a directory returns only after the controller has recorded its failure", mutant.Edit{revival, `return !registered()`, `return true`}, revived},
		{"ReviveUnregistered", "a directory is used only after it is registered", mutant.Edit{revival, `directory", registered)`, `directory", func() bool { return true })`}, revived},
		{"ReviveMountPoint", "an empty directory needs --replace", mutant.Edit{revival, `case missing && !r.Replace:`, `case false:`}, revived},
		{"ReviveUnknownPartitions", "partitions without meta.properties are refused", mutant.Edit{revival, `case missing && used >= 0:`, `case false:`}, revived},
		{"ReviveOtherCluster", "another cluster's disk is refused", mutant.Edit{revival, `case m.ClusterID != r.ClusterID:`, `case false:`}, revived},
		{"ReviveOtherNode", "another node's disk is refused", mutant.Edit{revival, `case m.NodeID != r.ID:`, `case false:`}, revived},
		{"ReviveReservedID", "a reserved directory ID is refused", mutant.Edit{revival, `m.DirectoryID.IsReserved()`, `false`}, revived},
		{"ReviveOtherPath", "the disk of another directory is refused", mutant.Edit{revival, `if other != r.Path &&`, `if false &&`}, revived},
		{"ReviveOlderDisk", "partitions under another directory ID are refused", mutant.Edit{revival, `case used >= 0:`, `case used >= 0: case false:`}, revived},
		{"ReviveNewID", "another directory ID needs --replace", mutant.Edit{revival, `case !r.Replace:`, `case false:`}, revived},
		{"ReplaceUsedDisk", "--replace needs an empty disk", mutant.Edit{revival, `if r.Replace && used >= 0 {`, `if false {`}, revived},
	}
}
