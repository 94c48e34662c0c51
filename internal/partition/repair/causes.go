package repair

import (
	"cmp"
	"strings"
)

// Cause is a set of reasons why a Finding isn't repaired. Its bits are part of the protocol.
type Cause uint8

// The causes.
const (
	classified     Cause = 1 << iota // tells a broker's "none" from release 0.6.0, which sends no set
	NoSpace                          // the disk is full, or a quota is used up
	BrokerStopped                    // see ErrNotRunning
	OutcomeUnknown                   // see UnknownOutcome
)

// Has reports whether a finding has a cause.
func (f Finding) Has(c Cause) bool { return cmp.Or(f.Causes, causesIn(f.Why))&c != 0 }

// causesIn reads a reason that this node has worded, or a node of release 0.6.0. The tools of that
// release look for the same texts.
func causesIn(why string) Cause {
	causes := classified
	if strings.Contains(why, "no space left") || strings.Contains(why, "quota exceeded") {
		causes |= NoSpace
	}
	if strings.Contains(why, ErrNotRunning.Error()) {
		causes |= BrokerStopped
	}
	if strings.Contains(why, UnknownOutcome) {
		causes |= OutcomeUnknown
	}
	return causes
}
