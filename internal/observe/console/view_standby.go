package console

import (
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// standbyPage is highwater standby status.
type standbyPage struct {
	Role     pair.Role     `json:"role"`
	Term     int64         `json:"term"`
	Peer     string        `json:"peer"`
	PeerRole pair.Role     `json:"peerRole"`
	Lag      int64         `json:"lag"`
	Behind   *int64        `json:"behind"` // records, at least; nil if unknown
	Loss     string        `json:"loss"`   // only of a standby
	Notes    []string      `json:"notes"`
	Commands []pairCommand `json:"commands"`
}

// pairCommand is a command of highwater standby that fits the cluster's role.
type pairCommand struct {
	When string `json:"when"`
	Verb string `json:"verb"`
	Line string `json:"line"`
}

// describePair takes the address of a broker of this cluster for the commands.
func describePair(s *standby.Status, address string, secured bool) *standbyPage {
	page := &standbyPage{Role: s.Role, Term: s.Term, Peer: s.PeerClusterID, PeerRole: s.PeerRole, Lag: s.LagMs, Notes: list(s.Notes), Commands: []pairCommand{}}
	if s.Role == pair.Standby && (s.LagOffsets > 0 || (s.Unheard == 0 && s.PeerRole != pair.Unknown)) {
		page.Behind = &s.LagOffsets
	}
	offer := func(verb, when string) {
		line := fmt.Sprintf("highwater standby %s --bootstrap-server %s", verb, address)
		if secured {
			line += " --command-config FILE"
		}
		page.Commands = append(page.Commands, pairCommand{when, verb, line})
	}
	switch {
	case s.Role == pair.Standby:
		page.Loss = reword(s.Loss())
		if s.PeerRole == pair.Primary {
			offer(standby.Switch, "While both clusters run, swap their roles without a loss")
		}
		offer(standby.Promote, "If the primary is lost, make this cluster the primary")
	case s.AwaitsPeer:
		offer(standby.Promote, "If the peer is gone, and was not promoted, serve clients without it")
	case s.StandbyAddress != "":
		address = s.StandbyAddress
		offer("status", "Ask the standby, or open this page in its console")
	case s.Role == pair.Fenced && s.PeerRole != pair.None:
		offer(standby.Rejoin, "Make this cluster the standby of the promoted one")
	}
	return page
}

func pairAdvice(s *standby.Status) string {
	if s.Role == pair.Standby && s.PeerRole == pair.Unknown {
		return "Find out whether the primary is down, or only cut off from here. If it is down and can't return in time, run highwater standby promote."
	}
	return "highwater standby status has the details."
}

// liveAddress returns the address of a broker that has answered.
func (d *diagnosis) liveAddress() string {
	for _, b := range d.Brokers {
		if b.Live {
			return d.Reports[b.ID].Addr
		}
	}
	return "HOST:PORT"
}

// promotionPage is highwater standby promote --dry-run.
type promotionPage struct {
	Steps     []string `json:"steps"`
	Notes     []string `json:"notes"`
	Obstacles []string `json:"obstacles"`
	Risks     []string `json:"risks"`
}

// promotionView changes nothing, because its order is not confirmed. It is read only once, because
// the brokers read their logs for it.
func promotionView(url.Values) (view, error) {
	return func(k *connection) (any, time.Duration, error) {
		query := standby.Query{Kind: standby.AskOrder, Order: standby.Order{Verb: standby.Promote}}
		a, err := calls.Standby.Answer(k.Admin.Any("describeCluster", calls.Standby.Request(query)))
		if errors.Is(err, describe.ErrDenied) {
			return nil, 0, errors.New("the plan of a promotion needs Alter on the cluster")
		}
		if err != nil {
			return nil, 0, err
		}
		return promotionPage{list(a.Plan.Steps), rewordAll(a.Plan.Notes), rewordAll(a.Plan.Obstacles), rewordAll(a.Plan.Risks)}, streamTime, nil
	}, nil
}
