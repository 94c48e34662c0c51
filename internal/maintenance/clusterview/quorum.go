package clusterview

import (
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/maintenance/safety"
)

// QuorumNotices names the voters that are in sync, but that the active controller can't reach.
func (v *View) QuorumNotices() []Notice {
	var names []string
	for _, u := range v.Reach.Unreached {
		if !u.Pending && slices.Contains(v.Voters, safety.Voter{ID: u.ID, Live: true}) {
			names = append(names, u.String())
		}
	}
	var all notices
	all.add(names, "Controllers that the active controller can't reach",
		"They still copy the metadata, but the next election may fail. Correct the controller's address in their advertised.listeners or in controller.quorum.voters, "+
			"or open the firewall. Restart them one at a time, and keep the active controller running until then.")
	return all
}

// NewDiskAdvice says how a controller becomes a voter again, if it now fetches as an observer with
// another directory. Otherwise it returns "". The old directory of a voter that was already
// replaced is listed as an observer for a while too, but has not fetched since.
func (v *View) NewDiskAdvice(id kafka.BrokerID) string {
	if v.StaticVoters {
		return ""
	}
	for _, voter := range v.Quorum.CurrentVoters {
		if kafka.BrokerID(voter.ReplicaID) != id {
			continue
		}
		for _, o := range v.Quorum.Observers {
			hasNewDisk := o.ReplicaID == voter.ReplicaID && o.ReplicaDirectoryID != voter.ReplicaDirectoryID
			if hasNewDisk && o.LastFetchTimestamp > voter.LastFetchTimestamp {
				return fmt.Sprintf(newDiskAdvice, id, kafka.UUID(voter.ReplicaDirectoryID))
			}
		}
	}
	return ""
}

const newDiskAdvice = "It runs with another directory id than the voter has, as after the replacement of its disk. " +
	"Unless it has controller.quorum.auto.join.enable=true, waiting doesn't help. Remove the old voter:\n" +
	"  highwater metadata-quorum remove-controller --controller-id %d --controller-directory-id %v\n" +
	"Then add the controller again at once: highwater docs operations/quorum/add-controller."
