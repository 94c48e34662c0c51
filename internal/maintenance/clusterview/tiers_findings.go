package clusterview

import (
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kafka/extension/tieredmsg"
	"github.com/highwater/highwater/internal/maintenance/safety"
	"github.com/highwater/highwater/internal/partition/repair"
)

func tieredCommand(verb string) string {
	return "`highwater tiered " + verb + " --bootstrap-server … --config FILE`"
}

// remoteNotices describes what the brokers have found wrong with their remote records.
func (v *View) remoteNotices() (all notices) {
	all.add(v.remoteRanges(func(f tieredmsg.Findings) tieredmsg.Ranges { return f.Ahead }), "Partitions that take no writes, because their leader lacks the last uploaded records",
		"A write would reuse those offsets. Go on after them with "+tieredCommand("resume")+". Or save them, and then give them up, with "+tieredCommand("diverged")+".")
	all.add(v.withFinding(func(f tieredmsg.Findings) bool { return f.EmptyButStored }), "Empty partitions that take no writes, because the store has records of them",
		"A write would reuse their offsets. Run "+tieredCommand("rebuild")+", and then "+tieredCommand("resume")+".")
	all.add(v.withFinding(func(f tieredmsg.Findings) bool { return f.Uncompared }), "Empty partitions that take no writes, because the store doesn't say whether it has records of them",
		"A write might reuse their offsets. Repair the store, or the permission to list the bucket; highwater config check --remote FILE names the fault.")
	all.add(v.withFinding(func(f tieredmsg.Findings) bool { return f.Copy }), "Tiered partitions whose bucket has another history of this cluster",
		"This cluster is a copy, has a copy, or has gone back to snapshots or to a metadata backup, so it deletes no objects. Save the other history's records with "+tieredCommand("diverged")+". "+
			"Then run "+tieredCommand("take-over")+" in the one cluster that stays. The other loses the objects that this deletes.")
	all.add(v.unreadHeartbeats(), "Brokers that delete no remote objects, because they can't read a heartbeat in the store",
		"The bucket grows meanwhile. Repair the store, or the permission to read that object. "+
			"If the object is damaged, and no other copy of this cluster uses the bucket, delete it. The deletions then resume by themselves.")
	all.add(v.withoutCatalog(), "Tiered partitions whose part of "+catalogTopic+" can't be read",
		"Their uploads and their retention wait, and a broker that restarts neither serves their remote records nor takes their writes. Bring that part back first; the brokers' logs name it. "+
			"If its disks or records are lost, run "+tieredCommand("rebuild")+".")
	all.add(v.remoteRanges(func(f tieredmsg.Findings) tieredmsg.Ranges { return f.Unlisted }), "Remote records that "+catalogTopic+" doesn't list",
		"Consumers, searches by time and retention.ms stop there. Delete no objects. Write the entries again with "+tieredCommand("rebuild")+".")
	all.add(v.remoteRanges(func(f tieredmsg.Findings) tieredmsg.Ranges { return f.OnlyLocal }), "Uploaded records that the store lacks, and a broker still has",
		"The broker keeps them, and uploads them again. If this stays, its log has the reason. "+
			"Check the bucket's lifecycle rules, and that all brokers have the same bucket or shared directory, key.prefix and key pairs.")
	all.add(v.remoteRanges(func(f tieredmsg.Findings) tieredmsg.Ranges { return f.Missing }), "Uploaded records that a broker finds neither in the store nor on its disk",
		"Consumers stop there, unless another replica uploads them again. highwater fsck --config FILE --remote names the objects. Restore them from a version or a backup."+v.skipAdvice())
	all.add(v.remoteRanges(func(f tieredmsg.Findings) tieredmsg.Ranges { return f.Unverified }), "Uploads that the store fails to confirm",
		"The broker keeps these and all later records on its disk until it has read them back. Its log has the store's error. Test the store with highwater config check --remote FILE. "+
			"If the disk fills first, enlarge it, or give records up with highwater delete-records.")
	all.add(v.remoteRanges(func(f tieredmsg.Findings) tieredmsg.Ranges { return f.Diverged }), "Committed records that their leader lacks, and remote storage keeps",
		"An unclean election or a lost disk has taken them out of the log. Retention doesn't delete them. "+
			"If the partition has started empty, stop its producers at once, and run "+tieredCommand("resume")+". "+
			"Otherwise save them, and then release them, with "+tieredCommand("diverged")+".")
	all.add(v.endings(), "Partitions that keep their remote records although tiering is off",
		"The objects go when every replica is in sync, and has the records on its disk. That needs Highwater with the settings for tiered storage on each replica's broker, "+
			"and remote.log.delete.on.disable=true. Start or reassign a replica that is down. Until then, they aren't compacted, and a downgrade can lose records. "+
			"To end a wait without that, run highwater delete-records with its offset. That deletes all records below the offset on every replica, also those that the replicas have on their disks.")
	var offline []string
	for _, p := range v.Partitions {
		if p.Leader == kafka.NoBroker && v.Tiered(p.ID.Topic) {
			offline = append(offline, p.ID.String())
		}
	}
	all.add(offline, "Offline partitions that are tiered",
		"If a broker has a new disk, first try to mount the old one again. "+
			"An unclean election looks only at the replicas, and the store may have more records. If all replicas have lost their logs, don't elect one: run "+tieredCommand("resume")+".")
	return all
}

// unreadHeartbeats names each broker once, with its error.
func (v *View) unreadHeartbeats() (names []string) {
	failures := map[kafka.BrokerID]string{}
	for _, p := range v.Partitions {
		for _, id := range p.Replicas {
			if why := v.remoteFindings(p, id).UnreadHeartbeat; why != "" {
				failures[id] = why
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(failures)) {
		names = append(names, fmt.Sprintf("broker %d (%s)", id, failures[id]))
	}
	return names
}

// endings says what the end of tiering waits for.
func (v *View) endings() (names []string) {
	for _, p := range v.Partitions {
		ofLeader := v.remoteFindings(p, p.Leader)
		awaited := ofLeader.Awaited
		if len(awaited) == 0 { // the leader may run other software
			awaited = slices.DeleteFunc(slices.Clone(p.Replicas), func(id kafka.BrokerID) bool { return len(v.remoteFindings(p, id).NotCopiedBack) == 0 })
		}
		for _, id := range awaited {
			why, below := v.whyAwaited(p, id, ofLeader.UploadedEnd)
			if below > 0 { // or the leader doesn't know where the uploads end
				why += fmt.Sprint("; or give up all records below offset ", below)
			}
			names = append(names, fmt.Sprintf("%v for broker %d (%s)", p.ID, id, why))
		}
	}
	return names
}

// whyAwaited also returns the lowest log start that is known to end the wait for a replica.
func (v *View) whyAwaited(p safety.Partition, id kafka.BrokerID, uploadedEnd kafka.Offset) (why string, start kafka.Offset) {
	f := v.remoteFindings(p, id)
	switch {
	case !slices.Contains(p.ISR, id):
		return "not in sync", uploadedEnd
	case len(f.NotCopiedBack) == 0:
		return "it has not confirmed its records", uploadedEnd
	}
	start = min(f.NotCopiedBack[len(f.NotCopiedBack)-1].Last+1, uploadedEnd)
	if f.CannotCopyBack != "" {
		return fmt.Sprintf("it can't copy the offsets %v: %s", f.NotCopiedBack, f.CannotCopyBack), start
	}
	return fmt.Sprintf("it lacks the offsets %v", f.NotCopiedBack), start
}

// skipAdvice names the command that gives up the first missing range.
func (v *View) skipAdvice() string {
	for _, p := range v.Partitions {
		for _, id := range p.Replicas {
			if missing := v.remoteFindings(p, id).Missing; len(missing) > 0 {
				first := repair.Finding{First: missing[0].First, Last: missing[0].Last}
				return " If they are lost for good, give up only those records, as with `" + first.SkipCommand(p.ID) + "`."
			}
		}
	}
	return ""
}

// cannotFollow explains the first partition in which remote storage keeps a broker from copying.
func (v *View) cannotFollow(id kafka.BrokerID) []string {
	for _, p := range v.Partitions {
		if why := v.remoteFindings(p, id).CannotFollow; why != "" {
			return []string{fmt.Sprintf("It can't go on after the remote records of %v: %s.", p.ID, why)}
		}
	}
	return nil
}

// remoteRanges names the replicas with one kind of finding.
func (v *View) remoteRanges(kind func(tieredmsg.Findings) tieredmsg.Ranges) (names []string) {
	for _, p := range v.Partitions {
		for _, id := range p.Replicas {
			if offsets := kind(v.remoteFindings(p, id)); len(offsets) > 0 {
				names = append(names, fmt.Sprintf("%v on broker %d (offsets %v)", p.ID, id, offsets))
			}
		}
	}
	return names
}

func (v *View) remoteFindings(p safety.Partition, id kafka.BrokerID) tieredmsg.Findings {
	if r := v.Reports[id]; r != nil {
		return r.remote[KeyOf(p.ID)]
	}
	return tieredmsg.Findings{}
}

func (v *View) withoutCatalog() []string {
	if !v.hasCatalog() { // TryTiers explains that
		return nil
	}
	return v.withFinding(func(f tieredmsg.Findings) bool { return f.NoCatalog })
}

// withFinding names the partitions in which some replica has one kind of finding.
func (v *View) withFinding(has func(tieredmsg.Findings) bool) (names []string) {
	for _, p := range v.Partitions {
		if slices.ContainsFunc(p.Replicas, func(id kafka.BrokerID) bool { return has(v.remoteFindings(p, id)) }) {
			names = append(names, p.ID.String())
		}
	}
	return names
}

// lastCopies returns safety.Partition.LastCopies.
func (v *View) lastCopies(p safety.Partition) (ids []kafka.BrokerID) {
	for _, id := range p.Replicas {
		if len(v.remoteFindings(p, id).OnlyLocal) > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// AfterSkip returns what must follow highwater skip-lost for a topic, or "".
func AfterSkip(topic string) string {
	if topic != catalogTopic {
		return ""
	}
	return " The dropped records are entries of remote segments, so write those again with " + tieredCommand("rebuild") + "."
}
