package standbyagent

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/highwater/highwater/internal/api/calls"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka/extension"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/metadata/pair"
	"github.com/highwater/highwater/internal/standby"
)

// Answer answers a query that came in by a listener. The caller has checked its permission.
func (a *Agent) Answer(listener, principal string, q standby.Query) *standby.Answer {
	if q.Kind.OfRestore() {
		return a.answerRestore(listener, q.Kind, &q.Restore)
	}
	if q.Kind != standby.AskStatus && q.Kind != standby.AskOrder {
		a.hear(q.PairID, q.Term)
	}
	k := a.snapshot()
	out, state := new(standby.Answer), k.state
	var err error
	switch q.Kind {
	case standby.AskState, standby.AskCatalog:
	case standby.AskCurrent:
		state, err = a.command(&standby.Command{})
	case standby.AskReceipt:
		for _, f := range standby.ReceiptOf(k.image) {
			out.Receipt = append(out.Receipt, f.BeforeRewrite())
		}
		if cuts := standby.KeptCuts(k.image); cuts != nil && cuts[len(cuts)-1].Epoch == k.state.Promotion.CutEpoch {
			out.Cut = &cuts[len(cuts)-1]
		}
		if slices.ContainsFunc(out.Receipt, func(f pair.Fork) bool { return !f.EndIsCertain() }) {
			out.Reports = a.gather(&k, standby.Query{}).Reports
		}
	case standby.AskBroker:
		return a.report(&k, q)
	case standby.AskLogs:
		return &standby.Answer{Readings: a.readLogs(q.Logs)}
	case standby.AskCluster:
		out = a.gather(&k, standby.Query{})
	case standby.AskStatus:
		out = a.status(&k, q.WithDetails)
	case standby.AskOrder:
		out.Plan, state, err = a.order(&k, principal, q.Order)
	case standby.AskPair, standby.AskReach:
		err = a.acceptStandby(q.Order.OwnAddresses, q.Kind == standby.AskPair)
	default:
		err = fmt.Errorf("this release doesn't know the query %q", q.Kind)
	}
	if err != nil {
		return standby.Failed(err)
	}
	if q.Kind == standby.AskCatalog || q.Kind == standby.AskReceipt || q.Kind == standby.AskCluster {
		out.Catalog, out.CatalogDigest = k.catalog()
		if out.CatalogDigest == q.CatalogDigest {
			out.Catalog = nil
		}
	}
	if k.unreached != nil {
		out.PeerError = k.unreached.Error()
	}
	out.ClusterID, out.State, out.Serving, out.HighestTerm = a.o.Cluster, state, a.o.Replicas().Serving(), k.seen
	out.Listener, out.Brokers = listener, brokersOn(k.image, listener)
	out.Registrations, out.SourceCheckpoint = standby.Registrations(k.image), k.followed()
	out.MinMetadataOffset, out.MaxMetadataOffset = k.image.Provenance().Offset, k.image.Provenance().Offset
	out.Now = a.o.Now().UnixMilli()
	return out
}

func brokersOn(image *metadata.Image, listener string) (all []describe.Broker) {
	for b := range image.Brokers() {
		if e, ok := b.Endpoint(listener); ok {
			all = append(all, describe.Broker{ID: b.ID, Address: describe.Address(e.Host, int32(e.Port))})
		}
	}
	return all
}

func (a *Agent) status(k *known, details bool) *standby.Answer {
	v, all := a.view(k), new(standby.Answer)
	if k.state.Role != pair.None && k.state.Role != pair.Restoring {
		all = a.gather(k, standby.Query{WithDetails: details, WithKeptTopics: v.NeedsKept()})
	}
	v.SetReports(all)
	s := standby.Describe(v)
	if v.Peer != nil {
		s.Problems = append(s.Problems, all.Problems...)
	}
	if details && k.state.Role != pair.Fenced && !k.state.PromotedByRestore() {
		for _, f := range standby.ReceiptOf(k.image) {
			s.Receipt = append(s.Receipt, standby.ReceiptLine{Name: standby.Name(k.image, f.TopicIDPartition), Fork: f})
		}
		if c := standby.CutStateOf(k.image); c != nil {
			s.Cut, s.Doubts, s.AbortedCommits = c.Sentences(), c.DoubtsAfter(k.state), c.Aborted
			s.VerboseCut, s.MissingTopics = c.VerboseSentences(), slices.Concat(c.Lacking.Absent, c.Lacking.Tiered)
		}
	}
	return &standby.Answer{Status: s, SavedTails: all.SavedTails}
}

// OwnStatus describes the pair with only the partitions that this broker leads. It doesn't block.
func (a *Agent) OwnStatus() *standby.Status {
	k := a.snapshot()
	v := a.view(&k)
	if k.state.Role == pair.Standby {
		for t := range k.image.Topics() {
			for n, p := range t.Partitions() {
				if r, err := a.o.Replicas().LookupID(t.ID, n); err == nil && p.Leader == a.o.ID && !describe.Local(t.Name) {
					v.Reports = append(v.Reports, a.reportOf(&k, r, r.Log().EndOffset()))
				}
			}
		}
		standby.MarkIncomplete(k.image, v.Reports)
	}
	s := standby.Describe(v)
	s.Warnings = append(s.Warnings, a.storeProblems()...)
	return s
}

func (a *Agent) order(k *known, principal string, o standby.Order) (*standby.Plan, pair.State, error) {
	s, err := a.command(&standby.Command{})
	if err != nil || s.Version != k.state.Version {
		return nil, s, cmp.Or(err, standby.ErrChanged)
	}
	v, source := a.view(k), a.probe(k, o)
	v.Peer, v.PeerError = source.peer, source.unreached
	a.addReports(k, v, planReadLimit, true)
	v.Now = a.o.Now()
	plan, c := standby.Decide(v, o, a.o.NewID())
	pairs := c != nil && o.Verb == standby.Follow && !c.State.PeerIsKafka
	ask := func(kind standby.Kind) error {
		if o.OwnAddresses == nil {
			o.OwnAddresses = (&standby.Answer{Brokers: brokersOn(k.image, v.Peer.Listener)}).Addresses()
		}
		_, err := calls.Standby.Answer(a.o.Network.Peer(source.address, calls.Standby.Request(standby.Query{Kind: kind, Order: o}), slow))
		return err
	}
	if pairs { // a standby couldn't add the ACL that its source lacks
		if err := ask(standby.AskReach); err != nil {
			c, plan.Obstacles = nil, []string{fmt.Sprintf("The source can't become the primary: %v.", err)}
		}
	}
	if c == nil || !o.Confirmed {
		return plan, s, nil
	}
	c.Reason = fmt.Sprintf("%s by %s", o.Verb, principal)
	if s, err = a.command(c); err != nil || !pairs {
		return plan, s, err
	}
	if err := ask(standby.AskPair); err != nil {
		return nil, s, fmt.Errorf("the source has not become the primary: %w", err)
	}
	return plan, s, nil
}

// probe asks the peer again, or the source that an order names.
func (a *Agent) probe(k *known, o standby.Order) contact {
	fresh := known{image: k.image, state: k.state, contact: contact{checkpoint: k.checkpoint}}
	if o.SourceAddresses != nil {
		fresh.state.BootstrapServers, fresh.state.BrokerAddresses = o.SourceAddresses, nil
	}
	switch {
	case k.state.Role == pair.Restoring:
		return contact{unreached: errNotAsked}
	case k.state.Role != pair.None:
		return a.reach(&fresh, standby.AskReceipt)
	case o.Verb != standby.Follow:
		return contact{unreached: errNotAsked}
	}
	fresh.state = pair.State{Link: pair.Link{BootstrapServers: o.SourceAddresses, PollsOffsets: o.PollOffsets}}
	c := a.reach(&fresh, standby.AskCatalog)
	fresh.state.PeerIsKafka = errors.Is(c.unreached, extension.ErrUnsupported)
	if fresh.state.PeerIsKafka {
		c = a.reach(&fresh, standby.AskCatalog)
	}
	return c
}

// acceptStandby asks the standby first, because a primary that can't would wait at its next start.
func (a *Agent) acceptStandby(addresses []string, change bool) error {
	c := a.reach(&known{state: pair.State{Link: pair.Link{BootstrapServers: addresses}}}, standby.AskCurrent)
	if c.peer == nil {
		return fmt.Errorf("it can't reach the standby; check --address, and its brokers' highwater.standby.client.config: %w", c.unreached)
	} else if !change {
		return nil
	}
	command, err := standby.Pair(a.snapshot().image, a.o.Cluster, c.peer, addresses)
	if err == nil {
		_, err = a.command(command)
	}
	return err
}
