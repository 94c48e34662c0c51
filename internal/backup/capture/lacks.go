package capture

import (
	"fmt"
	"maps"
	"slices"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/kafka"
)

// The texts of lacks.
const (
	partitionsBehind = "These partitions have an older state, or only a part of one (%s). Their transactions may be torn, and groups may be ahead of their output there."
	expiredRecords   = "The source has deleted these records before they were copied."
	deletedTopics    = "These topics were deleted while the point was being completed, so their configs are missing."
	forkedLogs       = "The source has lost or replaced records of these partitions. "
	deletedLogs      = "The source has deleted these partitions or their records, and perhaps later ones that were not copied. "
	restoreDropped   = "This is the last point with the offsets that were copied. Restore them with --topic and --dropped."
	restoreEarlier   = "Only earlier points have the offsets that were copied."
	omittedTopics    = "These topics are left out by the choice of topics. Transactions that also wrote to them lack those records."
	noDecisions      = "Transactions may be torn, because the backup can't read __transaction_state. The login needs Read on that topic."
	polledOffsets    = "The groups' offsets may be older than the transactions that have committed them. The login needs Read on __consumer_offsets."
	silentBrokers    = "These brokers didn't answer. If they had just taken over partitions, the last records may be missing, and the last transactions may be torn."
	unsureClocks     = "The last transactions may be torn or out of order, because their times don't show their order. Synchronize the clocks of the source's brokers."
)

// droppedTexts begins the text of a lack that names dropped copies.
var droppedTexts = map[backup.LackKind]string{backup.Forked: forkedLogs, backup.Deleted: deletedLogs}

func addLack(to []backup.Lack, kind backup.LackKind, text string, names []string) []backup.Lack {
	if names == nil {
		return to
	}
	return append(to, backup.Lack{Kind: kind, Text: text, Names: names})
}

func (r *runner) lacksOfPartitions(skipped []string) (all []backup.Lack) {
	behind := map[string][]string{}
	for _, p := range r.partitions {
		if p.behind != "" {
			behind[p.behind] = append(behind[p.behind], p.name().String())
		}
	}
	for _, why := range slices.Sorted(maps.Keys(behind)) {
		all = addLack(all, backup.Behind, fmt.Sprintf(partitionsBehind, why), behind[why])
	}
	return addLack(all, backup.Expired, expiredRecords, skipped)
}

// lacksOfTopics names the source's topics that aren't copied.
func (r *runner) lacksOfTopics() (all []backup.Lack, _ error) {
	var omitted, unreadable []string
	for _, t := range r.topics {
		if !r.wants(t.Name) {
			omitted = append(omitted, t.Name)
		} else if r.unreadable[t.Name] && !r.copiesTopic(t.Name) {
			unreadable = append(unreadable, t.Name)
		}
	}
	all = addLack(addLack(all, backup.Denied, backup.TopicsUnreadable, unreadable), backup.Omitted, omittedTopics, omitted)
	if r.copiesTopic(kafka.TransactionStateTopic) {
		return all, nil
	}
	hidden, err := r.hides(kafka.TransactionStateTopic)
	// A service may deny that the topic exists, although it has transactions.
	if hidden || r.unreadable[kafka.TransactionStateTopic] || r.transactional {
		all = append(all, backup.Lack{Kind: backup.Torn, Text: noDecisions})
	}
	return all, err
}

// withoutConfigs returns the topics whose configs are unknown, although nobody has refused them.
func (r *runner) withoutConfigs(s *backup.Settings, refusals []backup.Lack) (names []string) {
	explained := settings.Policies(s)
	for _, lack := range refusals {
		for _, name := range lack.Names {
			explained[name] = settings.Policy{}
		}
	}
	for _, t := range r.chosen {
		if _, ok := explained[t.Name]; !ok {
			names = append(names, t.Name)
		}
	}
	return names
}
