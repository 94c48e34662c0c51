package api

// calls.RefusedStores reads why listeners keep their previous certificates.

import (
	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// RefusedStores returns the TLS stores that this node has not taken. It doesn't block.
type RefusedStores func() []extension.RefusedStore

func (b *Broker) describeStores(_ *rpc.Request, q extension.StoresQuery, finish finisher[[]extension.RefusedStore]) *rpc.Pending {
	return b.askVoters(q.Controllers, calls.RefusedStores, extension.StoresQuery{}, func(r *rpc.Request, voters []voterAnswer[[]extension.RefusedStore]) {
		refused := b.RefusedStores()
		for _, v := range voters {
			refused = append(refused, v.answer...) // doctor finds a silent voter itself
		}
		finish(r, refused, nil)
	})
}

func (c *Controller) describeStores(*rpc.Request, extension.StoresQuery) ([]extension.RefusedStore, error) {
	return c.RefusedStores(), nil
}
