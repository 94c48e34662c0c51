package client

// A standby is a signpost: it answers Metadata as its primary does, but most other requests for
// itself. So a bootstrap node only gets a request once it is known not to be a signpost. Otherwise
// one tool would act on both clusters.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kafka/extension"
)

// Local returns properties with which a standby doesn't send the client on to its primary.
func Local(props []Property) []Property {
	id := extension.LocalClient
	if given := clientID(props); given != "" {
		id += "-" + given
	}
	return append(slices.Clone(props), Property{Key: "client.id", Value: id})
}

// IsLocal reports whether properties have that effect.
func IsLocal(props []Property) bool { return strings.HasPrefix(clientID(props), extension.LocalClient) }

func clientID(props []Property) (id string) {
	for _, p := range props {
		if p.Key == "client.id" {
			id = p.Value
		}
	}
	return id
}

// signpost is what a bootstrap node has said about its cluster. A failed attempt discards it,
// because the roles may have changed.
type signpost struct {
	seed         *kgo.Broker
	own, primary []int32 // the brokers of both clusters; nil if the node is no signpost
}

// seedOrPrimary sends a request to a bootstrap node, or to a broker that this node points to.
func (a *Admin) seedOrPrimary(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := a.readSignpost(ctx); err != nil {
		return nil, err
	}
	ids := a.signpost.primary
	if ids == nil {
		return a.seed(ctx, req)
	}
	resp, err := a.send(ctx, ids[a.next%len(ids)], req)
	if err != nil {
		a.next++
	}
	return resp, err
}

// readSignpost brings a.signpost up to date for the current bootstrap node. Only a signpost names
// different clusters in DescribeCluster and Metadata. Addresses prove nothing behind a proxy.
func (a *Admin) readSignpost(ctx context.Context) error {
	at := a.next
	s := signpost{seed: a.seeds[at%len(a.seeds)]}
	if a.OnControllers || a.local || a.signpost.seed == s.seed {
		return nil
	}
	own, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, seedRequester{a})
	if err != nil && !unsupported(err) {
		return err
	} else if err != nil || own.ErrorCode != 0 { // an old Kafka, or a controller
		a.signpost, a.next = s, at
		return nil
	}
	named, err := a.askForBrokers(ctx)
	if err != nil {
		return err
	}
	if named.ClusterID != nil && *named.ClusterID != own.ClusterID {
		for _, b := range own.Brokers {
			s.own = append(s.own, b.NodeID)
		}
		for _, b := range named.Brokers {
			s.primary = append(s.primary, b.NodeID)
		}
		slices.Sort(s.primary)
		if s.primary == nil {
			return errNoNode
		}
	}
	a.signpost = s
	return nil
}

// unknownNode returns the error for a node that Metadata doesn't name. It is final for a broker of
// the signpost, for which Kafka's AdminClient waits in vain.
func (a *Admin) unknownNode(ctx context.Context, id int32) error {
	if a.readSignpost(ctx) != nil || !slices.Contains(a.signpost.own, id) {
		return errNoNode
	}
	return Exception("InvalidRequestException", fmt.Sprintf("Broker %d is not in the primary cluster. To reach it, set client.id=%s.", id, extension.LocalClient))
}
