package clusterview

import (
	"errors"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// pairStatus returns nil unless a broker says that its cluster is in a pair.
func (s Reader) pairStatus(v *View) *standby.Status {
	for _, b := range v.Brokers {
		if r := v.Reports[b.ID]; r != nil && r.Answered {
			a, err := calls.Standby.Answer(s.AskOnce(r.Link, calls.Standby.Request(standby.Query{Kind: standby.AskStatus})))
			if err == nil && a.State.Role != pair.None {
				return a.Status
			}
			if err == nil || errors.Is(err, extension.ErrUnsupported) || errors.Is(err, describe.ErrDenied) {
				break
			}
		}
	}
	return nil
}
