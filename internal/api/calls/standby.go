package calls

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/standby"
)

// MaxStandbyQuery limits the bytes of a standby.Query, which may contain a client's Metadata
// request. maxLogsQuery is for a broker's question about a cut, or the order of a restore. Both
// describe all logs.
const (
	MaxStandbyQuery = 4 << 20
	maxLogsQuery    = 96 << 20
)

// standbyNeeds returns the permission for a query's kind. It doesn't read a stranger's large query.
func standbyNeeds(query []byte, check Check) Permission {
	mayBeLarge := func() bool { return check(clusterAction.quietly()) == nil || check(alter.quietly()) == nil }
	var head struct{ Kind standby.Kind }
	if len(query) <= MaxStandbyQuery || (len(query) <= maxLogsQuery && mayBeLarge()) {
		_ = json.Unmarshal(query, &head) // Serve refuses a malformed query
	}
	switch head.Kind {
	case standby.AskStatus:
		return describes.quietly() // the console asks for every user
	case standby.AskOrder, standby.RestoreState, standby.RestoreStep, standby.RestoreEnds, standby.RestoreAppend, standby.RestoreLag:
		return alter
	}
	return clusterAction
}

// standbyRefusal names the user and the cluster of a denial, because a pair has two of each.
func standbyRefusal(err error) *standby.Answer {
	if d, ok := errors.AsType[*Denial](err); ok {
		return &standby.Answer{Denied: true, Error: fmt.Sprintf("%s needs %v on cluster %s", d.User, d.Operation, d.Cluster)}
	}
	return standby.Failed(errors.New(*kerr.Message(err)))
}

func standbyFailure(a *standby.Answer) error {
	switch {
	case a == nil:
		return standby.AliveError{Err: errors.New("its answer is empty")}
	case a.Denied:
		return fmt.Errorf("%w: %s", ErrDenied, a.Error)
	case a.Error != "":
		return standby.AliveError{Err: a.Code.Err(a.Error)}
	}
	return nil
}
