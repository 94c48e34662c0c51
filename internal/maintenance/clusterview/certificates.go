package clusterview

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka/extension"
)

// RefusedStores names the listeners that keep their previous certificates, with one notice for
// each reason. It only connects to brokers, and leaves out the nodes that don't answer.
func (s Reader) RefusedStores(v *View) []Notice {
	ask := func(i int, controllers bool) ([]extension.RefusedStore, bool) {
		r := v.Reports[v.Brokers[i].ID]
		if r == nil || !r.Answered {
			return nil, false
		}
		refused, err := calls.RefusedStores.Ask(s.Over(r.Link), extension.StoresQuery{Controllers: controllers})
		return refused, err == nil
	}
	refused, answered := make([][]extension.RefusedStore, len(v.Brokers)), make([]bool, len(v.Brokers))
	var wg sync.WaitGroup
	for i := range v.Brokers {
		wg.Go(func() { refused[i], answered[i] = ask(i, false) })
	}
	wg.Wait()
	if i := slices.Index(answered, true); i >= 0 { // one broker also asks the controllers
		more, _ := ask(i, true)
		refused = append(refused, more)
	}
	return storeNotices(slices.Concat(refused...))
}

func storeNotices(refused []extension.RefusedStore) []Notice {
	slices.SortStableFunc(refused, func(a, b extension.RefusedStore) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Listener, b.Listener))
	})
	refused = slices.CompactFunc(refused, func(a, b extension.RefusedStore) bool { return a.Node == b.Node && a.Listener == b.Listener })
	var reasons []string
	names := map[string][]string{} // by reason
	for _, r := range refused {
		if names[r.Reason] == nil {
			reasons = append(reasons, r.Reason)
		}
		names[r.Reason] = append(names[r.Reason], fmt.Sprintf("%s of node %d", r.Listener, r.Node))
	}
	var all notices
	for _, reason := range reasons {
		all.add(names[reason], "Listeners that refuse a changed TLS store", "The reason: "+reason+
			".\nThe previous certificates stay in use, but the next start would read the new ones. Correct the store, or put the old one back. "+
			"See highwater docs operations/security/replace-certificate.")
	}
	return all
}
