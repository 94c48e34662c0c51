package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cluster/hints"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/record"
)

// TestHints silences a broker, and checks what the survivors say to each library (A1 to A8).
func TestHints(t *testing.T) {
	f := func(name string, script func(*trial)) {
		t.Run(name, func(t *testing.T) { sweep(t, 3, tried(script)) })
	}
	f("Consumers", (*trial).hintsForConsumers)
	f("Producers", (*trial).hintsForProducers)
	f("Off", (*trial).hintsOff)
	f("Racks", (*trial).hintsWithRacks)
	f("StandIn", (*trial).hintsStandIn)
	f("Flapping", (*trial).hintsFlapping)
}

// TestHintsUnderOutages has idempotent producers whose batches are refused for aliases (E1, E2).
func TestHintsUnderOutages(t *testing.T) {
	sweep(t, 8, cluster(hintedOutages), "batches refused for an alias")
}

func hintedOutages(d *DataConfig) {
	outages(d)
	d.Hints, d.Idempotent = true, d.Partitions
}

var (
	java       = software{"apache-kafka-java", "4.4.0"}
	oldJava    = software{"apache-kafka-java", "3.9.0"}
	librdkafka = software{"librdkafka", "2.16.1"}
	untested   = software{"librdkafka", "9.0.0"}
)

// second has its replicas on c, a and d.
const second = "second"

func (s *trial) beginWithHints() {
	s.data.cfg.Hints = true
	s.boot()
	s.create(second, 1, s.c, s.a, s.d)
	s.createAll()
}

// announced waits for the first round of hints about a, which has just fallen silent.
func (s *trial) announced() {
	s.within(s.silence+2*prompt, "the note", s.hasNote)
	s.sleep(prompt)
}

func (s *trial) hasNote() bool {
	_, exists := hints.NoteOf(s.data.newest)
	return exists
}

// application is one connection of a library. It has the metadata from before the silence.
type application struct {
	s               *trial
	k               *client
	transactionalID *string
	waitMs          int32 // of its fetches
	rack            string
}

// answer is a response without its records.
type answer struct {
	err   error
	alias string // the host named for a
}

func (s *trial) connect(sw software, to *raftNode) application {
	app := application{s: s, k: &client{n: s.net, from: outside, to: to.id, listener: brokerListener, inFlight: 1, software: sw}}
	app.hostOfA()
	return app
}

// try returns nil if the broker closes the connection.
func (app application) try(req kmsg.Request) kmsg.Response {
	resp, _ := app.s.request(app.k, req, 2*time.Second)
	return resp
}

func (app application) ask(req kmsg.Request) kmsg.Response {
	resp := app.try(req)
	app.s.must(resp != nil, "X1", "request %d got no response", req.Key())
	return resp
}

// hostOfA returns the host that Metadata names for a, or "" if it leaves a out.
func (app application) hostOfA(topics ...string) string {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	for _, b := range app.ask(req).(*kmsg.MetadataResponse).Brokers {
		if b.NodeID == int32(app.s.a.id) {
			return b.Host
		}
	}
	return ""
}

func (app application) answerOf(code int16, hosts map[int32]string) (got answer) {
	got.err = kerr.ForCode(code)
	for id, host := range hosts {
		if n := app.s.node(kafka.BrokerID(id)); n == app.s.a || host != n.endpoint().Host {
			app.s.must(n == app.s.a, "A2", "broker %d has the alias %s", id, host)
			got.alias = host
		}
	}
	return got
}

// fetch reads in a leader epoch, or in any with -1.
func (app application) fetch(topic string, epoch int32) answer {
	req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	req.MinBytes, req.MaxWaitMillis, req.Rack = 1, app.waitMs, app.rack
	p.CurrentLeaderEpoch, p.PartitionMaxBytes = epoch, 1000
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: app.s.data.newest.Topic(topic).ID, Partitions: []kmsg.FetchRequestTopicPartition{p}}}
	resp, hosts := app.ask(req).(*kmsg.FetchResponse), map[int32]string{}
	for _, b := range resp.Brokers {
		hosts[b.NodeID] = b.Host
	}
	if resp.ErrorCode != 0 {
		return app.answerOf(resp.ErrorCode, hosts)
	}
	return app.answerOf(resp.Topics[0].Partitions[0].ErrorCode, hosts)
}

func (app application) produce(topic string, producer kafka.ProducerID, sequence int32) answer {
	o := record.DefaultBatchOptions(0)
	if producer != kafka.NoProducerID {
		o.ProducerID, o.ProducerEpoch, o.BaseSequence = producer, 0, sequence
	}
	batch := batchOf(o, app.s.w.Now, nil, []byte("probe"))
	req := &kmsg.ProduceRequest{TransactionID: app.transactionalID, Acks: -1, TimeoutMillis: 1500, Topics: toPartition(topic, 0, batch)}
	resp, hosts := app.ask(atMost{req, 12}).(*kmsg.ProduceResponse), map[int32]string{}
	for _, b := range resp.Brokers {
		hosts[b.NodeID] = b.Host
	}
	return app.answerOf(resp.Topics[0].Partitions[0].ErrorCode, hosts)
}

func (s *trial) expect(invariant, what string, got, want any) {
	s.must(got == want, invariant, "%s: got %+v, want %+v", what, got, want)
}

// substitute returns the alias of a successful response.
func (s *trial) substitute(got answer) string {
	s.must(got.err == nil && got.alias != "", "A2", "librdkafka gets no alias: %+v", got)
	return got.alias
}

func (s *trial) hintsForConsumers() {
	s.beginWithHints()
	rd, rdAtC, franz, jvm := s.connect(librdkafka, s.b), s.connect(librdkafka, s.c), s.connect(franzGo, s.b), s.connect(java, s.b)
	late := s.connect(franzGo, s.b) // the new epoch reaches its partition after the refresh
	others := []application{s.connect(untested, s.b), s.connect(untested, s.c)}
	s.hush(s.a)
	s.announced()

	alias := s.substitute(rd.fetch(trailed, -1))
	s.expect("A2", "the alias from another broker", rdAtC.fetch(second, -1), answer{alias: alias})
	s.expect("A2", "franz-go's alias", franz.fetch(trailed, 0), answer{kerr.NotLeaderOrFollower, alias})
	s.expect("A2", "Java's refresh", jvm.fetch(trailed, -1), answer{err: kerr.FetchSessionTopicIDError})
	s.expect("A2", "a consumer's Metadata", rdAtC.hostOfA(second), "")
	s.expect("A2", "Metadata with a topic that a still leads", rdAtC.hostOfA(twoCopies), "")
	late.fetch(trailed, -1)
	s.sleep(time.Second)
	s.expect("A2", "a refresh before the alias", late.fetch(trailed, -1), answer{err: kerr.FetchSessionTopicIDError})
	s.expect("A2", "the alias after the refresh", late.fetch(trailed, 0), answer{kerr.NotLeaderOrFollower, alias})
	s.expect("A2", "an old epoch after the alias", late.fetch(trailed, 0), answer{})
	s.expect("A2", "an old epoch on a new connection", s.connect(franzGo, s.b).fetch(trailed, 0), answer{})
	s.expect("A2", "librdkafka's refresh", rd.fetch(trailed, -1), answer{err: kerr.NotLeaderOrFollower})
	s.expect("A2", "franz-go's refresh", franz.fetch(trailed, -1), answer{err: kerr.FetchSessionTopicIDError})

	franz.waitMs = 5000 // longer than the request's timeout
	s.expect("A2", "franz-go's idle fetch", franz.fetch(trailed, -1), answer{})
	s.expect("A4", "a consumer that has asked for metadata", rdAtC.fetch(second, -1), answer{})
	for _, app := range []application{rd, franz, jvm, s.connect(librdkafka, s.b), s.connect(java, s.b)} {
		s.expect("A4", fmt.Sprint("a further hint for ", app.k.software), app.fetch(trailed, -1), answer{})
	}
	s.expect("A1", "our own client", s.connect(software{}, s.b).fetch(trailed, 0), answer{err: kerr.FencedLeaderEpoch})
	for _, app := range others {
		s.expect("A1", fmt.Sprint("a hint for ", app.k.software), app.fetch(trailed, 0), answer{})
		s.expect("A1", "the epoch of another leader", app.fetch(led, 0), answer{err: kerr.FencedLeaderEpoch})
	}

	s.until("the fencing", func() bool { return s.fenced(s.a) })
	s.sleep(2 * prompt)
	s.expect("A2", "the round after the fencing", rd.fetch(trailed, -1), answer{alias: alias})
}

func (s *trial) hintsForProducers() {
	const known, unknown, plain = 7, 8, kafka.NoProducerID
	s.beginWithHints()
	rd, franz, jvm := s.connect(librdkafka, s.b), s.connect(franzGo, s.b), s.connect(java, s.b)
	transactional := s.connect(librdkafka, s.b)
	transactional.transactionalID = new("shop")
	franz.produce(trailed, known, 0)
	s.hush(s.a)
	s.announced()

	alias := s.substitute(rd.produce(trailed, plain, 0))
	s.expect("A4", "librdkafka's next batch", rd.produce(trailed, plain, 0), answer{})
	s.expect("A7", "a producer's Metadata", rd.hostOfA(trailed), "")
	s.expect("A2", "the same with a topic that a still leads", rd.hostOfA(trailed, twoCopies), "")
	s.expect("A1", "the list of brokers", rd.hostOfA(), "")
	s.expect("A1", "an admin client's Metadata", s.connect(librdkafka, s.b).hostOfA(trailed), "")

	s.expect("A6", "librdkafka's transactional producer", transactional.produce(trailed, plain, 0), answer{})
	s.expect("A6", "its Metadata", transactional.hostOfA(trailed), "")

	s.expect("A3", "a batch without idempotence", franz.produce(trailed, plain, 0), answer{})
	s.expect("A3", "a batch of an unknown producer", franz.produce(trailed, unknown, 5), answer{})
	s.expect("A3", "a batch that is in the log", franz.produce(trailed, known, 0), answer{})
	s.expect("A2", "the next batch", franz.produce(trailed, known, 1), answer{kerr.NotLeaderOrFollower, alias})
	s.expect("A3", "the batch behind it", franz.produce(trailed, known, 2), answer{err: kerr.OutOfOrderSequenceNumber})
	s.expect("A4", "the retry", franz.produce(trailed, known, 1), answer{})
	s.expect("A1", "Java's batch", jvm.produce(trailed, known, 2), answer{})
}

func (s *trial) hintsOff() {
	s.beginWithHints()
	s.data.setSafeguard(s.leader(), hints.Key, "false")
	s.idle()
	apps := []application{s.connect(librdkafka, s.b), s.connect(franzGo, s.b), s.connect(java, s.b)}
	s.hush(s.a)
	s.until("the fencing", func() bool { return s.fenced(s.a) })
	s.idle()
	s.must(!s.hasNote(), "A1", "there is a note")
	for _, app := range apps {
		s.expect("A1", "a fetch in the first leader epoch", app.fetch(trailed, 0), answer{})
	}
	s.expect("A1", "a connection meant for a", s.connect(franzGo, s.b).meanA(), kerr.RebootstrapRequired.Code)
}

func (s *trial) hintsWithRacks() {
	for i, n := range []*raftNode{s.a, s.b, s.c, s.d} {
		n.rack = "abcd"[i : i+1]
	}
	s.beginWithHints()
	racked, plain, idle, producer := s.connect(oldJava, s.b), s.connect(oldJava, s.b), s.connect(oldJava, s.c), s.connect(oldJava, s.b)
	tolerant := s.connect(java, s.b)
	racked.rack, tolerant.rack = "b", "b"
	producer.produce(trailed, kafka.NoProducerID, 0)
	s.hush(s.a)
	s.announced()

	host := s.a.endpoint().Host
	s.expect("A8", "a fetch with a rack", racked.fetch(trailed, -1), answer{})
	s.expect("A8", "that consumer's Metadata", racked.hostOfA(trailed), host)
	s.expect("A2", "a fetch without a rack", plain.fetch(trailed, -1), answer{err: kerr.FetchSessionTopicIDError})
	s.expect("A2", "a release that doesn't rebalance", tolerant.fetch(trailed, -1), answer{err: kerr.FetchSessionTopicIDError})

	s.until("the fencing", func() bool { return s.fenced(s.a) })
	s.sleep(2 * prompt)
	s.expect("A8", "Metadata after the fencing", racked.hostOfA(trailed), host)
	s.expect("A8", "the same on a connection that hasn't fetched", idle.hostOfA(trailed), host)
	s.expect("A1", "an admin client's list", idle.hostOfA(), "")
	s.expect("A1", "a producer's Metadata", producer.hostOfA(trailed), "")
	s.expect("A1", "a new client's Metadata", s.connect(oldJava, s.b).hostOfA(trailed), "")
}

// meanA says that the client takes the broker for a, and returns the error code.
func (app application) meanA() int16 {
	req := &kmsg.ApiVersionsRequest{
		ClientSoftwareName: app.k.software.name, ClientSoftwareVersion: app.k.software.version, ClusterID: new(clusterID), NodeID: int32(app.s.a.id),
	}
	return app.ask(req).(*kmsg.ApiVersionsResponse).ErrorCode
}

func (s *trial) hintsStandIn() {
	s.beginWithHints()
	s.create(kafka.TransactionStateTopic, 2, s.a, s.b, s.c)
	s.idle()
	s.a.pause(s.silence + 3*time.Second)
	s.announced()
	for _, sw := range []software{java, untested} {
		s.expect("A1", fmt.Sprint("the check of the id for ", sw), s.connect(sw, s.b).meanA(), kerr.RebootstrapRequired.Code)
	}
	aliased := func() application {
		app := s.connect(franzGo, s.b)
		s.expect("A5", "a connection to the alias", app.meanA(), int16(0))
		return app
	}
	for _, req := range []kmsg.Request{kmsg.NewPtrDescribeLogDirsRequest(), kmsg.NewPtrAlterReplicaLogDirsRequest(), kmsg.NewPtrListGroupsRequest()} {
		s.must(aliased().try(req) == nil, "A5", "b answers request %d for a", req.Key())
	}
	s.expect("A5", "a batch for a's partition", aliased().produce(twoCopies, kafka.NoProducerID, 0), answer{err: kerr.NotLeaderOrFollower})
	s.data.setSafeguard(s.leader(), hints.Key, "false") // clients still have the alias
	s.within(2*prompt, "the end of the hints", func() bool { return !s.hasNote() })
	app := aliased()

	s.until("a's return", func() bool { return s.partition(kafka.TransactionStateTopic).Leader == s.a.id })
	s.sleep(prompt)
	s.must(app.try(kmsg.NewPtrEndTxnRequest()) == nil, "A6", "b still stands in for a coordinator")
	s.expect("A6", "a new connection to the old alias", app.meanA(), kerr.RebootstrapRequired.Code)
}

func (s *trial) hintsFlapping() {
	s.data.cfg.KeepLeaders = true
	s.beginWithHints()
	rd := s.connect(librdkafka, s.b)
	s.a.pause(s.silence + time.Second)
	s.announced()
	s.within(time.Second+2*prompt, "the end of the hints", func() bool { return !s.hasNote() })
	s.sleep(prompt)
	s.expect("A6", "a fetch after the return", rd.fetch(trailed, -1), answer{})
	for range 3 {
		s.until("a's replica", func() bool { return slices.Contains(s.partition(trailed).ISR, s.a.id) })
		s.a.pause(s.silence + time.Second)
		s.sleep(s.silence + 3*prompt)
		s.expect("A4", "a fetch while a is silent again", rd.fetch(trailed, 1), answer{})
	}
}
