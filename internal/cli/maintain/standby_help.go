package maintain

import "github.com/highwater/highwater/internal/standby"

// standbyHelp is the help of one command of highwater standby.
type standbyHelp struct {
	about string
	force string // which refusals --force overrides
}

const standbyChange = `
It shows its plan, and asks. It can be repeated after an interruption. The user needs Alter on the cluster.
The exit status is 1 for a refusal or a problem, and 2 for an error.
`

// incompleteCopy has the refusals that promote and detach share.
const incompleteCopy = "the copy is not complete or has lost a log, partitions have no leader, or this cluster's configs keep fewer records or allow more access than the source's"

var standbyHelps = map[string]standbyHelp{
	standby.Follow: {
		about: `Makes an empty cluster the standby of another one. It then copies topics, offsets, groups and transactions.

  highwater standby follow --bootstrap-server west:9092 --source east:9092
` + standbyChange,
		force: "Follow a source that has older metadata than this cluster, as after its restore. " +
			"Records that it lacks are saved to files and truncated, and topics that it lacks are kept only for highwater undelete. " +
			"Also follow although this cluster allows more access than the source. Its users can then read records that the source denies them.",
	},
	"status": {
		about: `Shows a cluster's role in its pair, the lag of the copy, and what a promotion would lose. Changes nothing.

  highwater standby status --bootstrap-server west:9092

The user needs Describe on the cluster. The exit status is 1 for a problem, and 2 for an error.
`,
	},
	standby.Switch: {
		about: `Swaps the roles of two running clusters. The primary refuses writes until the standby has everything. Run it on the standby.

  highwater standby switch --bootstrap-server west:9092
` + standbyChange,
		force: "Switch although the standby is far behind, has deleted old records that the primary still has, or allows more access. " +
			"Writes may then stop for ten seconds in vain, those old records are deleted on both clusters, and users get in whom the primary denied.",
	},
	standby.Promote: {
		about: `Makes the standby the primary when the primary is lost. Records that were not copied yet are missing afterwards. A cut
aborts the transactions that may be incomplete and all later ones, and takes groups back to offsets whose output was copied.
A receipt names the known loss. If both clusters run, use switch instead.

  highwater standby promote --bootstrap-server west:9092
` + standbyChange,
		force: "Promote although the other cluster may still take writes or is newer, " + incompleteCopy + ". " +
			"Records of any age can then be lost, and so is all that clients still write to the other cluster.",
	},
	standby.Rejoin: {
		about: `Makes the former primary the standby of the promoted cluster. Records that only it has are saved to files and truncated.

  highwater standby rejoin --bootstrap-server east:9092
` + standbyChange,
		force: "Rejoin during a reassignment. Saved records may then stay in -stray directories, where status doesn't count them.",
	},
	standby.Detach: {
		about: `Makes a cluster of a pair an ordinary one. Run it on both. This can't be undone: a new standby must begin empty, and
can't follow while any topic is tiered. No client may still list both in bootstrap.servers.

  highwater standby detach --bootstrap-server west:9092
` + standbyChange,
		force: "Detach a standby although " + incompleteCopy + ". It can then lack records of any age, and can't rejoin.",
	},
}
