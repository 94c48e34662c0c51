package clusterview

import (
	"slices"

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
