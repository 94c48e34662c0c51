package peer

import (
	"regexp"
	"strings"
)

// Kafka can't encode an error of FetchSnapshot, as after an election during a download. If the
// download kept failing, the node would not start.
var electionErrors = regexp.MustCompile(`^.*Unexpected error (?:UNKNOWN_SERVER_ERROR in FETCH_SNAPSHOT response|handling request RequestHeader\(apiKey=` +
	`(?:CONTROLLER_REGISTRATION.*\n.*NotControllerException|FETCH_SNAPSHOT.*\n.*"this.unalignedRecords" is null))`)

// CausedByElection reports whether the first of these lines of a node's output is an error that
// Kafka may log at any election in the quorum.
func CausedByElection(n Node, lines []string) bool {
	return n.Software() == Kafka && electionErrors.MatchString(strings.Join(lines[:min(2, len(lines))], "\n"))
}
