package console

import (
	"slices"

	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// headline says in a sentence whether clients can work.
type headline struct {
	Tone string `json:"tone"` // good, info, warn or bad
	Text string `json:"text"`
}

// headlineOf judges a page. role is what this node knows. s is what a broker has told the user, or
// nil.
func headlineOf(page *clusterPage, role pair.Role, s *standby.Status) headline {
	harmed := slices.ContainsFunc(page.Problems, func(p problem) bool { return p.Harms })
	troubled := slices.ContainsFunc(page.Problems, func(p problem) bool { return p.State != copying })
	if s != nil {
		role = s.Role
	}
	switch {
	case role == pair.Standby:
		return standbyHeadline(s, troubled)
	case !role.Serves():
		return unservedHeadline(role)
	case s != nil && s.AwaitsPeer:
		return headline{"bad", "This primary serves no clients until its peer confirms that it wasn't promoted."}
	case harmed:
		return headline{"bad", "Clients are affected."}
	case slices.ContainsFunc(page.Problems, func(p problem) bool { return p.State == unknown }):
		return headline{"warn", "A broker doesn't answer, so clients may be affected."}
	case role == pair.Primary && s == nil:
		return headline{"warn", "This is the primary of a pair. The console can't see whether it serves clients."}
	case troubled:
		return headline{"warn", "Clients can work, but something needs attention."}
	case role == pair.Primary:
		return headline{"info", "This primary serves its clients. Only the standby knows how far it is behind."}
	case len(page.Problems) > 0:
		return headline{"good", "All is well, and partitions are moving."}
	case page.Note != "":
		return headline{"good", "All replicas that you may see are in sync."}
	}
	return headline{"good", "All replicas and controllers are in sync."}
}

// standbyHeadline never says that clients can work, because only the primary knows that.
func standbyHeadline(s *standby.Status, troubled bool) headline {
	switch {
	case s == nil:
		return headline{"warn", "This standby serves no clients. The console can't see whether its primary does."}
	case s.PeerRole == pair.Unknown:
		return headline{"bad", "The primary doesn't answer, and this standby serves no clients."}
	case s.PeerRole == pair.Frozen:
		return unservedHeadline(pair.Frozen)
	case !s.PeerRole.Serves():
		return headline{"bad", "Neither this standby nor its peer serves clients."}
	case troubled:
		return headline{"warn", "This standby needs attention."}
	case s.CopyIncomplete:
		return headline{"warn", "This standby is still being filled."}
	}
	return headline{"good", "This standby keeps up with its primary."}
}

func unservedHeadline(role pair.Role) headline {
	switch role {
	case pair.Frozen:
		return headline{"warn", "The clusters are switching roles. Writes wait until that ends."}
	case pair.Promoting:
		return headline{"bad", "This cluster is being promoted, and serves no clients yet."}
	case pair.Fenced:
		return headline{"bad", "This cluster serves no clients, because its peer was promoted."}
	case pair.Restoring:
		return headline{"bad", "This cluster serves no clients until its restore is finished."}
	}
	return headline{"bad", "This cluster serves no clients, because this release doesn't know its role."}
}
