package capture

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/backup/settings"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
)

// The values are guesses.
const (
	probeTimeout   = 5 * time.Second
	requestTimeout = 30 * time.Second
	// brokersAtOnce is for small requests.
	brokersAtOnce = 32
)

// view is the source's metadata, as the broker with the newest has it.
type view struct {
	cluster string
	offset  kafka.Offset
	// brokers have answered, and the first has sent this. silent has the others.
	brokers, silent []describe.Broker
	topics          []describe.Topic // sorted by name
	unreadable      map[string]bool  // the login may only describe these
}

// probe is a broker's metadata offset, or the reason why it hasn't answered.
type probe struct {
	offset    kafka.Offset
	zooKeeper bool // the offset says nothing then
	err       error
}

// source sends requests to the cluster that is copied.
type source struct {
	net       backup.Network
	rt        backup.Runtime
	bootstrap []string
	view
}

func request[R kmsg.Response](s *source, address string, req kmsg.Request, timeout time.Duration) (resp R, _ error) {
	m, err := s.net.Request(address, req, timeout)
	if err != nil {
		return resp, fmt.Errorf("%s to %s: %w", kmsg.NameForKey(req.Key()), address, err)
	}
	return m.(R), nil
}

func addressesOf(brokers ...[]describe.Broker) (all []string) {
	for _, b := range slices.Concat(brokers...) {
		all = append(all, b.Address)
	}
	return all
}

// look returns a new view. A leader has the metadata of its election. So unless a broker is silent,
// the view names no leader that had been replaced before this call.
func (s *source) look() (view, error) {
	probes, cluster, turns := map[string]probe{}, s.cluster, 0
	s.probe(probes, addressesOf(s.brokers, s.silent))
	for {
		if _, err := newest(probes); err != nil {
			s.probe(probes, s.bootstrap)
		}
		address, err := newest(probes)
		if err != nil {
			return view{}, err
		}
		v, err := s.readView(address)
		if err != nil {
			probes[address] = probe{err: err}
			continue
		}
		if v.cluster != cluster && !slices.Contains(addressesOf(v.brokers), address) && turns < 2 {
			turns++ // two clusters may name each other during a switch
			// A standby names its primary's brokers. Its metadata offset isn't theirs.
			cluster, probes = v.cluster, map[string]probe{}
			s.probe(probes, addressesOf(v.brokers))
			continue
		}
		s.probe(probes, addressesOf(v.brokers))
		if probes[address].zooKeeper {
			v = s.newerOfTwo(v, address, probes)
		}
		if best, _ := newest(probes); probes[best].offset <= probes[address].offset {
			v.offset = probes[address].offset
			return v, v.sortBrokers(probes)
		}
	}
}

// newerOfTwo compares a view with that of a second broker, in case the first one is cut off from
// its controller. Asking all brokers would cost too much.
func (s *source) newerOfTwo(v view, from string, probes map[string]probe) view {
	i := slices.IndexFunc(v.brokers, func(b describe.Broker) bool { return b.Address != from && probes[b.Address].err == nil })
	if i < 0 {
		return v
	}
	other, err := s.readView(v.brokers[i].Address)
	if err != nil {
		probes[v.brokers[i].Address] = probe{err: err}
	}
	if err != nil || !other.hasLaterLeader(&v) {
		return v
	}
	s.probe(probes, addressesOf(other.brokers))
	return other
}

func (v *view) hasLaterLeader(than *view) bool {
	earlier := (&describe.Catalog{Topics: than.topics}).ByID()
	for _, t := range v.topics {
		for n, leader := range t.Leaders {
			if e := earlier[t.ID]; e != nil && n < len(e.Leaders) && leader.Epoch > e.Leaders[n].Epoch {
				return true
			}
		}
	}
	return false
}

// probe asks the addresses that weren't asked yet. Kafka sends its metadata offset as the epoch of
// the features.
func (s *source) probe(probes map[string]probe, addresses []string) {
	q := backup.NewQueue(s.rt, brokersAtOnce)
	for _, address := range addresses {
		if _, asked := probes[address]; asked {
			continue
		}
		var p probe
		q.Add(func() {
			req := kmsg.NewPtrApiVersionsRequest()
			req.ClientSoftwareName, req.ClientSoftwareVersion = "highwater", "0"
			resp, err := request[*kmsg.ApiVersionsResponse](s, address, req, probeTimeout)
			p.err = err
			if err == nil {
				p.offset = resp.FinalizedFeaturesEpoch
				p.zooKeeper = slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool { return k.ApiKey == kmsg.LeaderAndISR.Int16() })
			}
		}, func() error {
			probes[address] = p
			return nil
		})
	}
	_ = q.Wait() // no job fails
}

func newest(probes map[string]probe) (best string, err error) {
	for _, address := range slices.Sorted(maps.Keys(probes)) {
		if p := probes[address]; p.err != nil {
			err = cmp.Or(err, p.err)
		} else if best == "" || p.offset > probes[best].offset {
			best = address
		}
	}
	if best == "" {
		return "", fmt.Errorf("no broker answers: %w", cmp.Or(err, errors.New("none is known")))
	}
	return best, nil
}

func (v *view) sortBrokers(probes map[string]probe) error {
	all := v.brokers
	slices.SortFunc(all, func(a, b describe.Broker) int {
		return cmp.Or(cmp.Compare(probes[b.Address].offset, probes[a.Address].offset), cmp.Compare(a.ID, b.ID))
	})
	v.brokers = nil
	for _, b := range all {
		if probes[b.Address].err == nil {
			v.brokers = append(v.brokers, b)
		} else {
			v.silent = append(v.silent, b)
		}
	}
	if v.brokers == nil {
		return fmt.Errorf("no broker answers at the address in its advertised.listeners: %w", probes[all[0].Address].err)
	}
	return nil
}

func (s *source) readView(address string) (view, error) {
	const withTopicIDs = 12
	m, err := request[*kmsg.MetadataResponse](s, address, &kmsg.MetadataRequest{IncludeTopicAuthorizedOperations: true}, requestTimeout)
	switch {
	case err != nil:
		return view{}, err
	case m.Version < withTopicIDs:
		return view{}, fmt.Errorf("%s is too old to be backed up; upgrade it to Kafka 3.9", address)
	case len(m.Brokers) == 0 || m.ErrorCode != 0 || describe.Text(m.ClusterID) == "":
		return view{}, fmt.Errorf("%s has no metadata yet", address)
	}
	v := view{cluster: *m.ClusterID, brokers: describe.BrokersOf(m), unreadable: map[string]bool{}}
	for _, t := range m.Topics {
		name := describe.Text(t.Topic)
		switch {
		case describe.Local(name), t.ErrorCode == kerr.UnknownTopicOrPartition.Code:
		case t.ErrorCode != 0:
			return view{}, fmt.Errorf("describe topic %s at %s: %w", name, address, kerr.ForCode(t.ErrorCode))
		case len(t.Partitions) > 0:
			v.topics = append(v.topics, describe.TopicOf(t))
			v.unreadable[name] = t.AuthorizedOperations != math.MinInt32 && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) == 0
		}
	}
	slices.SortFunc(v.topics, byName)
	return v, nil
}

func byName(a, b describe.Topic) int { return strings.Compare(a.Name, b.Name) }

// addHidden adds those of some topics that a view lacks only because the login may not see them.
func (s *source) addHidden(v *view, known []describe.Topic) error {
	req, vanished := new(kmsg.MetadataRequest), map[kafka.TopicID]describe.Topic{}
	for _, t := range known {
		if _, listed := slices.BinarySearchFunc(v.topics, t, byName); !listed {
			req.Topics, vanished[t.ID] = append(req.Topics, kmsg.MetadataRequestTopic{TopicID: t.ID}), t
		}
	}
	if req.Topics == nil {
		return nil
	}
	m, err := request[*kmsg.MetadataResponse](s, v.brokers[0].Address, req, requestTimeout)
	if err != nil {
		return err
	}
	for _, answer := range m.Topics {
		if t, asked := vanished[answer.TopicID]; asked && answer.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			v.topics, v.unreadable[t.Name] = append(v.topics, t), true
		}
	}
	slices.SortFunc(v.topics, byName)
	return nil
}

// hides reports whether the login may not even describe a topic.
func (s *source) hides(topic string) (bool, error) {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	m, err := request[*kmsg.MetadataResponse](s, s.brokers[0].Address, req, requestTimeout)
	return err == nil && len(m.Topics) == 1 && m.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code, err
}

func (s *source) settings() settings.Source {
	return settings.Source{Network: s.net, Brokers: s.brokers}
}

var (
	errOffline    = errors.New("no leader is elected")
	errUnreadable = errors.New("the login has lost Read on the topic; grant it again, or use --exclude-topics")
)

// byLeader returns the partitions of each broker of the view. The others fail.
func (s *source) byLeader(all []*partition) [][]*partition {
	index := map[kafka.BrokerID]int{}
	for i, b := range s.brokers {
		index[b.ID] = i
	}
	led, now := make([][]*partition, len(s.brokers)), s.rt.Now()
	for _, p := range all {
		switch i, reached := index[p.leader.ID]; {
		case s.unreadable[p.topic]:
			p.fail(now, errUnreadable)
			p.wasBehind = true // waiting would not help
		case reached:
			led[i] = append(led[i], p)
		case p.leader.ID == kafka.NoBroker:
			p.fail(now, errOffline)
		default:
			p.fail(now, fmt.Errorf("the leader, broker %d, doesn't answer", p.leader.ID))
		}
	}
	return led
}

var errNotAnswered = errors.New("the leader has left the partition out of its response")

// listOffsets asks each leader once. The partitions that are not in the result have failed.
func (s *source) listOffsets(all []*partition, timestamp int64) map[*partition]position {
	found, q := map[*partition]position{}, backup.NewQueue(s.rt, brokersAtOnce)
	for i, led := range s.byLeader(all) {
		if led == nil {
			continue
		}
		req, address := kmsg.NewPtrListOffsetsRequest(), s.brokers[i].Address
		req.ReplicaID = -1
		for _, p := range led {
			describe.AskOffset(req, p.name(), p.leader.Epoch, timestamp)
		}
		var resp *kmsg.ListOffsetsResponse
		var err error
		q.Add(func() { resp, err = request[*kmsg.ListOffsetsResponse](s, address, req, requestTimeout) }, func() error {
			answers, now := describe.ListedOffsets(resp), s.rt.Now()
			for _, p := range led {
				switch a, answered := answers[p.name()]; {
				case a.ErrorCode != 0:
					p.fail(now, kerr.ForCode(a.ErrorCode))
				case !answered || a.Offset < 0:
					p.fail(now, cmp.Or(err, errNotAnswered))
				default:
					found[p] = position{a.Offset, p.leader.Epoch}
				}
			}
			return nil
		})
	}
	_ = q.Wait() // no job fails
	return found
}
