package node_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/quorum/raft"
	"github.com/highwater/highwater/internal/record"
	"github.com/highwater/highwater/internal/record/recordtest"
	"github.com/highwater/highwater/internal/schema"
	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

const withHTTP = "highwater.http.listener=http://:0"

// get returns the status and the body of a response, or the error.
func get(address, path string) string {
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	resp, err := c.Get("http://" + address + path)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%d %s", resp.StatusCode, strings.TrimSpace(string(body)))
}

func scrape(nodes ...*node.Node) (all string) {
	for _, n := range nodes {
		all += strings.TrimPrefix(get(n.HTTPAddr(), "/metrics"), "200 ") + "\n"
	}
	return all
}

// values returns the values of the samples whose line contains part.
func values(scraped, part string) string {
	var found []string
	for line := range strings.Lines(scraped) {
		if line[0] != '#' && strings.Contains(line, part) {
			found = append(found, strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]))
		}
	}
	return strings.Join(found, " ")
}

// largest returns the largest of these values, or 0.
func largest(scraped, part string) (most float64) {
	for text := range strings.FieldsSeq(values(scraped, part)) {
		if v, _ := strconv.ParseFloat(text, 64); v > most {
			most = v
		}
	}
	return most
}

func reaches(t *testing.T, nodes []*node.Node, part, want string) {
	t.Helper()
	wait.Equal(t, part+": "+want, func() string { return part + ": " + values(scrape(nodes...), part) })
}

// afterFailure lists meters that Kafka only registers for a topic after a failure.
var afterFailure = []string{"FailedFetchRequestsPerSec", "BytesRejectedPerSec"}

// checkNames compares the names, types and labels of a scrape with Kafka's MBeans.
func checkNames(t *testing.T, scraped string) {
	t.Helper()
	table := fixture.Read(t, "tables/metrics.tsv")
	keys := regexp.MustCompile(`[,{]([\w-]+)=`)
	labels := func(s string) (names string) {
		for _, m := range keys.FindAllStringSubmatch(s, -1) {
			if !slices.Contains([]string{"name", "networkProcessor", "quantile", "current_state", "client_id"}, m[1]) {
				names += " " + strings.ReplaceAll(m[1], "-", "_")
			}
		}
		return names
	}
	known := map[string]string{}
	for _, name := range afterFailure {
		known["kafka.server:type=BrokerTopicMetrics "+name+" topic"] = "counter"
	}
	for _, line := range strings.Split(strings.TrimSpace(string(table)), "\n")[1:] {
		columns := strings.Split(line, "\t")
		pattern := strings.Split(columns[0], ",")
		names := strings.Fields(columns[2])
		if columns[1] != "KafkaMbean" && len(pattern) > 1 {
			names = []string{strings.TrimPrefix(pattern[1], "name=")}
		}
		for _, name := range names {
			name, _, _ = strings.Cut(name, ":")
			kind := map[string]string{"Gauge": "gauge", "KafkaMbean": "gauge", "Meter": "counter", "Histogram": "summary", "Timer": "summary"}[columns[1]]
			if strings.HasSuffix(name, "-total") {
				kind = "counter"
			}
			known[pattern[0]+" "+name+labels(columns[0])] = kind
		}
	}
	known["kafka.server:type=KafkaRequestHandlerPool RequestHandlerAvgIdlePercent"] = "gauge"        // the meter's rate
	exporters := regexp.MustCompile(`^kafka_(consumergroup_|topic_partition|brokers$|broker_info$)`) // kafka_exporter's
	seen := map[string]bool{}
	for _, family := range strings.Split(scraped, "# HELP ")[1:] {
		lines := strings.Split(strings.TrimSpace(family), "\n")
		name, bean, _ := strings.Cut(lines[0], " ")
		kind := strings.TrimPrefix(lines[1], "# TYPE "+name+" ")
		for _, line := range lines[2:] {
			series := line[:strings.LastIndexByte(line, ' ')]
			if seen[series] || !strings.HasPrefix(series, name) {
				t.Errorf("%s is repeated or in the wrong family", series)
			}
			seen[series] = true
			if want := known[bean+labels(series)]; want != kind && strings.HasPrefix(name, "kafka_") && !exporters.MatchString(name) {
				t.Errorf("%s is a %s, but Kafka has %q", series, kind, want)
			}
		}
	}
}

// checkBeans compares the names and attributes that /jolokia has with Kafka's.
func checkBeans(t *testing.T, n *node.Node) {
	t.Helper()
	keys := regexp.MustCompile(`,(name=[\w-]+|[\w-]+)(=("[^"]*"|[^,]*))?`)
	shape := func(name string) string {
		return strings.TrimSuffix(keys.ReplaceAllString(name, ",$1"), ",networkProcessor")
	}
	known := map[string]bool{}
	for _, row := range fixture.Table(t, "tables/metrics.tsv") {
		for attribute := range strings.FieldsSeq(row["attributes"]) {
			attribute, _, _ = strings.Cut(attribute, ":")
			known[shape(row["pattern"])+" "+attribute] = true
		}
	}
	var listed struct {
		Value map[string]map[string]struct{ Attr map[string]any }
	}
	if err := json.Unmarshal([]byte(get(n.HTTPAddr(), "/jolokia/list?canonicalNaming=false")[4:]), &listed); err != nil || len(listed.Value["kafka.server"]) == 0 {
		t.Fatal("no MBeans:", err)
	}
	for domain, beans := range listed.Value {
		for properties, bean := range beans {
			for attribute := range bean.Attr {
				// Kafka only registers this one for a topic after a failure.
				if name := shape(domain + ":" + properties); !known[name+" "+attribute] && !strings.Contains(name, "FailedFetchRequestsPerSec") {
					t.Errorf("Kafka has no %s %s", name, attribute)
				}
			}
		}
	}
}

// TestReadyOnceQuorumExists starts a broker. It should be live, but not ready before its
// controller has started.
func TestReadyOnceQuorumExists(t *testing.T) {
	t.Parallel()
	ports, err := freeport.Find(1)
	if err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint("127.0.0.1:", ports[0])
	d := newDynamicCluster(t, 1, 1, withHTTP)
	broker := d.configure(2, d.ports[1], "highwater.http.listener=http://"+address)
	d.format(broker, 'a', raft.VoterSet{})
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() { d.nodes[1] = start(t, broker) })
	wait.Equal(t, `503 {"ok":false,"problems":["the node has no contact with an active controller"]}`, func() string { return get(address, "/readyz") })
	wait.Equal(t, `200 {"ok":true}`, func() string { return get(address, "/livez") })
	wait.Equal(t, "0", func() string { return values(get(address, "/metrics")[4:], "highwater_ready") })
	d.nodes[0] = start(t, d.configs[0])
	starting.Wait()
	for _, n := range d.nodes {
		defer stop(t, n)
		wait.Equal(t, `200 {"ok":true}`, func() string { return get(n.HTTPAddr(), "/readyz") })
		wait.Equal(t, `200 {"ok":true}`, func() string { return get(n.HTTPAddr(), "/health?strict") })
		checkNames(t, scrape(n))
		checkBeans(t, n)
	}
	reaches(t, d.nodes, `kafka_server_raftmetrics_current_state{current_state="observer"}`, "1")

	err = tryStart(t, format(t, "highwater.http.listener=http://"+address), osfs.New(""), time.Minute)
	if text := fmt.Sprint(err); !strings.HasPrefix(text, "highwater.http.listener: ") || !strings.Contains(text, "choose a free port") {
		t.Errorf("with a port in use: %v", err)
	}
}

func TestHTTPPasswordsStaySecret(t *testing.T) {
	t.Parallel()
	n, log := startLogged(t, format(t, withHTTP, "highwater.http.users=a:sesame"))
	defer stop(t, n)
	cl := client(t, n)
	defer cl.Close()
	refused, scraped := get("sesame:sesame@"+n.HTTPAddr(), "/metrics"), get("a:sesame@"+n.HTTPAddr(), "/metrics")
	if refused[:3] != "401" || scraped[:3] != "200" {
		t.Errorf("wrong user: %.50s; right user: %.50s", refused, scraped)
	}
	if strings.Contains(refused+scraped+describe(t, cl, onBroker, "1", "highwater.http.users"), "sesame") || log.count("sesame") > 0 {
		t.Error("the password is visible")
	}
}

func TestMetricsShowThrottling(t *testing.T) {
	t.Parallel()
	limit := &schema.ClientQuotaRecord{Key: "producer_byte_rate", Value: 1}
	limit.Entity = []schema.ClientQuotaRecordEntityData{{EntityType: "user"}}
	n := start(t, formatWith(t, []schema.Record{limit}, withHTTP, "quota.window.num=100"))
	defer stop(t, n)
	exchange(t, n, &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{{Topic: strings.Repeat("t", 200)}}}, kmsg.NewPtrProduceResponse())
	reaches(t, []*node.Node{n}, `_throttletimems_count{request="Produce"}`, "1")
	if got := values(scrape(n), `_throttletimems{request="Produce",quantile="0.50"}`); got == "0" {
		t.Error("no throttle time")
	}
	scraped := scrape(n)
	checkNames(t, scraped)
	for name, within := range map[string][2]float64{
		`kafka_server_produce_throttle_time{user="ANONYMOUS"`: {100_000, 200_000},
		`kafka_server_produce_byte_rate{user="ANONYMOUS"`:     {2, 3},
		"_requesthandleravgidle_percent":                      {0, 1},
	} {
		if v, err := strconv.ParseFloat(values(scraped, name), 64); err != nil || v < within[0] || v > within[1] {
			t.Errorf("%s is %v, %v", name, v, err)
		}
	}
}

func TestMetricsShowTransactions(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	n := start(t, format(t, withHTTP, "transaction.state.log.num.partitions=1", "transaction.state.log.replication.factor=1",
		"transaction.state.log.min.isr=1", "compression.type=gzip"))
	defer stop(t, n)
	cl := client(t, n, kgo.TransactionalID("a"), kgo.TransactionTimeout(10*time.Minute), kgo.AllowAutoTopicCreation(), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.UnknownTopicRetries(-1))
	defer cl.Close()
	if err := cl.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "t", Timestamp: time.Now().Add(-time.Hour)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	nodes := []*node.Node{n}
	for _, part := range []string{`highwater_transactional_ids{state="Ongoing"}`, "_partitionswithlatetransactionscount", "_produceridcount", "_producemessageconversions_total"} {
		reaches(t, nodes, part, "1")
	}
	scraped := scrape(n)
	checkNames(t, scraped)
	if largest(scraped, "highwater_transaction_max_age_seconds") == 0 {
		t.Error("the open transaction has no age")
	}
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	reaches(t, nodes, `highwater_transactional_ids{state="CompleteCommit"}`, "1")
	reaches(t, nodes, "_partitionswithlatetransactionscount", "0")
	reaches(t, nodes, "highwater_transaction_max_age_seconds", "0")
}

func TestMetricsCountRefusalsAndWaits(t *testing.T) {
	t.Parallel()
	n := start(t, format(t, withHTTP, "message.max.bytes=1000", "log.cleanup.policy=compact"))
	defer stop(t, n)
	cl, nodes := client(t, n), []*node.Node{n}
	defer cl.Close()
	if _, err := kadm.NewClient(cl).CreateTopic(patient(t), 1, 1, nil, "t"); err != nil {
		t.Fatal(err)
	}
	reaches(t, nodes, "_leadercount", "1")
	f := func(batch []byte, part string, want int) {
		t.Helper()
		if before := largest(scrape(n), part); before != 0 {
			t.Errorf("%s is already %v", part, before)
		}
		topic := kmsg.ProduceRequestTopic{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}
		exchange(t, n, &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{topic}}, kmsg.NewPtrProduceResponse())
		reaches(t, nodes, part, strconv.Itoa(want))
	}
	batch := func(values ...string) []byte {
		return recordtest.Batch(t, recordtest.Plain(), time.Now().UnixMilli(), values...)
	}
	large, damaged, old, unsequenced := batch(strings.Repeat("x", 1000)), batch("a"), batch("a"), batch("a")
	damaged[len(damaged)-1]++
	old[16] = 1               // the magic
	clear(unsequenced[43:53]) // a producer id and epoch, but still no sequence
	binary.BigEndian.PutUint32(unsequenced[17:], record.Batch(unsequenced).ComputeCRC())
	f(large, `_bytesrejected_total{topic="t"}`, len(large))
	f(damaged, "_invalidmessagecrcrecords_total", 1)
	f(old, "_invalidmagicnumberrecords_total", 1)
	f(unsequenced, "_invalidoffsetorsequencerecords_total", 1)
	f(batch("a", "b", "c"), "_nokeycompactedtopicrecords_total", 3)

	const waiting = `_purgatorysize{delayedOperation="Fetch"}`
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.MinBytes, fetch.MaxWaitMillis = 11, 1, 20
	fetch.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}
	wait.Until(t, "an expired fetch", func() bool {
		exchange(t, n, fetch, kmsg.NewPtrFetchResponse())
		return largest(scrape(n), `_expires_total{fetcherType="consumer"}`) > 0
	})
	reaches(t, nodes, waiting, "0")
	fetch.MaxWaitMillis = 600_000
	c := frames(t, n.Addr("PLAINTEXT"), fetch)
	reaches(t, nodes, waiting, "1")
	c.Close()
	reaches(t, nodes, waiting, "0")

	reaches(t, nodes, "_newactivecontrollerscount", "1")
	reaches(t, nodes, `_brokerregistrationstate{broker="1"}`, "30")
	scraped := scrape(n)
	checkNames(t, scraped)
	if largest(scraped, "_logflushrateandtimems_count") == 0 {
		t.Error("the syncs of the metadata log were not counted")
	}
	if size := largest(scraped, `_requestbytes{request="Produce"`); size > 1300 {
		t.Errorf("the largest request has %v bytes", size)
	}
}

// TestMetrics checks the mistakes that operators have found in Kafka's metrics and its exporters.
func TestMetrics(t *testing.T) {
	t.Parallel()
	ctx := patient(t)
	nodes := startAll(t, formatCluster(t, 3, withHTTP, "offsets.topic.num.partitions=1", "auto.create.topics.enable=false", "broker.session.timeout.ms=120000"))
	for _, n := range nodes {
		defer stop(t, n)
	}
	reaches(t, nodes, "kafka_controller_kafkacontroller_activebrokercount", "3 3 3")
	cl := client(t, nodes[0], kgo.MetadataMinAge(10*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.RequestRetries(1000), kgo.ProducerLinger(0))
	defer cl.Close()
	adm := kadm.NewClient(cl)
	everywhere := func(t *testing.T, topic string, exists bool) {
		t.Helper()
		for _, n := range nodes {
			wait.Until(t, "metadata of "+topic, func() bool { return (n.Image().Topic(topic) != nil) == exists })
		}
	}
	create := func(t *testing.T, topic string, partitions ...[]int32) {
		t.Helper()
		req := kmsg.NewPtrCreateTopicsRequest()
		req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: -1, ReplicationFactor: -1}}
		for i, replicas := range partitions {
			req.Topics[0].ReplicaAssignment = append(req.Topics[0].ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: replicas})
		}
		must(t, ask[*kmsg.CreateTopicsResponse](t, cl, req).Topics[0].ErrorCode)
		everywhere(t, topic, true)
	}
	remove := func(t *testing.T, topic string) {
		t.Helper()
		if _, err := adm.DeleteTopic(ctx, topic); err != nil {
			t.Fatal(err)
		}
		everywhere(t, topic, false)
		reaches(t, nodes, `topic="`+topic+`"`, "")
	}

	t.Run("creating and deleting topics raises no alert", func(t *testing.T) {
		var scraper sync.WaitGroup
		defer scraper.Wait()
		busy, done := context.WithCancel(ctx)
		defer done()
		scraper.Go(func() {
			for busy.Err() == nil {
				s := scrape(nodes...)
				for _, name := range []string{"_offlinepartitionscount", "_underreplicatedpartitions", "_underminisrpartitioncount", "_preferredreplicaimbalancecount", "_offlinereplicacount"} {
					if got := values(s, name); got != "0 0 0" {
						t.Errorf("%s: %s", name, got)
						return
					}
				}
			}
		})
		for range 10 {
			create(t, "brief", []int32{1, 2, 3}, []int32{2, 3, 1}, []int32{3, 1, 2})
			remove(t, "brief")
		}
		reaches(t, nodes, "_globaltopiccount", "0 0 0")
		reaches(t, nodes, "_globalpartitioncount", "0 0 0")
	})

	create(t, "t", []int32{1, 2})
	batch := recordtest.Batch(t, recordtest.Plain(), time.Now().UnixMilli(), "value")
	size := strconv.Itoa(100 * len(batch))
	t.Run("counts are exact", func(t *testing.T) {
		produce := &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 60000,
			Topics: []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}
		unknown := &kmsg.MetadataRequest{Version: 5, Topics: []kmsg.MetadataRequestTopic{{Topic: kmsg.StringPtr("unknown")}}}
		c := frames(t, nodes[0].Addr("PLAINTEXT"), slices.Repeat([]kmsg.Request{unknown, produce, produce}, 50)...)
		defer c.Close()
		for range 150 {
			if _, _, err := read(c); err != nil {
				t.Fatal(err)
			}
		}
		fetchFrom(t, nodes[0], "t", 0, 0)
		for part, want := range map[string]string{
			`kafka_network_requestmetrics_requests_total{request="Produce",version="9"}`: "100",
			`_requests_total{request="Metadata",version="5"}`:                            "50",
			`_requests_total{request="FetchConsumer",version="11"}`:                      "1",
			`_errors_total{request="Produce",error="NONE"}`:                              "100",
			`_errors_total{request="Metadata",error="UNKNOWN_TOPIC_OR_PARTITION"}`:       "50",
			`_errors_total{request="CreateTopics",error="NONE"}`:                         "11",
			`_totaltimems_count{request="Produce"}`:                                      "100",
			`kafka_server_brokertopicmetrics_messagesin_total{topic="t"}`:                "100",
			`_totalproducerequests_total{topic="t"}`:                                     "100",
			`_bytesin_total{topic="t"}`:                                                  size,
			`_bytesout_total{topic="t"}`:                                                 size,
			`_replicationbytesin_total`:                                                  "0 " + size + " 0",
			`kafka_log_log_size{topic="t",partition="0"}`:                                size + " " + size,
			`kafka_log_log_logendoffset{topic="t",partition="0"}`:                        "100 100",
			`kafka_server_fetcherlagmetrics_consumerlag{`:                                "0",
			`_responsesendtimems_count{request="Produce"}`:                               "100",
			`_producemessageconversions_total`:                                           "0 0 0",
			`kafka_brokers`:                                                              "3",
			`kafka_broker_info`:                                                          "1 1 1",
			`kafka_topic_partitions{topic="t"}`:                                          "1",
			`kafka_topic_partition_current_offset{topic="t",partition="0"}`:              "100",
			`kafka_topic_partition_in_sync_replica{topic="t",partition="0"}`:             "2",
			`kafka_topic_partition_leader{topic="t",partition="0"}`:                      "1",
		} {
			reaches(t, nodes, part, want)
		}
	})

	t.Run("work leaves traces", func(t *testing.T) {
		for _, part := range []string{
			"_append_records_rate", "_fetch_records_rate", "_commit_latency_max", "_raftchannelmetrics_incoming_byte_total",
			"_raftchannelmetrics_outgoing_byte_total", `_eventqueueprocessingtimems{quantile="0.999"}`, "_eventqueuetimems_count", "_minfetchrate",
			`_responsesendtimems{request="Produce",quantile="0.999"}`, "_connection_creation_rate", "_connection_close_rate",
			"_connection_close_total", `_connections_software{clientSoftwareName="kgo"`, "highwater_disk_free_bytes",
		} {
			wait.Until(t, part, func() bool { return largest(scrape(nodes...), part) > 0 })
		}
	})

	t.Run("a long poll is remote time", func(t *testing.T) {
		req := kmsg.NewPtrFetchRequest()
		p := kmsg.NewFetchRequestTopicPartition()
		p.FetchOffset = 100
		req.Version, req.MinBytes, req.MaxWaitMillis = 11, 1, 100
		req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
		wait.Until(t, "remote time", func() bool {
			exchange(t, nodes[0], req, kmsg.NewPtrFetchResponse())
			ms, _ := strconv.ParseFloat(values(scrape(nodes[0]), `_remotetimems{request="FetchConsumer",quantile="0.99"}`), 64)
			return ms > 80
		})
	})

	t.Run("series follow leaders and replicas", func(t *testing.T) {
		// Broker 2 is a follower, so the step above found only broker 1's traffic.
		if _, err := adm.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"t": {0: {2}}}); err != nil {
			t.Fatal(err)
		}
		reaches(t, nodes[:1], `topic="t"`, "1") // only kafka_topic_partitions is left
		reaches(t, nodes[1:], `_bytesin_total{topic="t"}`, "0")
		if _, err := adm.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"t": {0: {2, 3}}}); err != nil {
			t.Fatal(err)
		}
		reaches(t, nodes, "_reassignmentbytesin_total ", "0 0 "+size)
		reaches(t, nodes, "_reassignmentbytesout_total ", "0 "+size+" 0")
		remove(t, "t")
		reaches(t, nodes, "_bytesin_total ", size+" 0 0")
		reaches(t, nodes, "_replicationbytesin_total ", "0 "+size+" "+size)
	})

	t.Run("consumer lag", func(t *testing.T) {
		create(t, "read", []int32{1}, []int32{2}, []int32{3}, []int32{1}, []int32{1}, []int32{1})
		var offsets kadm.Offsets
		for i, at := range []int64{0, 1, 2, 9, -1} { // the last partition has no commit
			offsets.AddOffset("read", int32(i), at, -1)
			for range 3 {
				if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "read", Partition: int32(i)}).FirstErr(); err != nil {
					t.Fatal(err)
				}
			}
		}
		wait.Until(t, "commit", func() bool { return adm.CommitAllOffsets(ctx, "g", offsets) == nil })
		reaches(t, nodes, `kafka_consumergroup_lag{consumergroup="g",topic="read"`, "3 2 1 0")
		reaches(t, nodes, `kafka_consumergroup_lag_sum{consumergroup="g",topic="read"}`, "6")
		if got := largest(scrape(nodes...), "_offset_commit_count"); got < 5 {
			t.Errorf("%v commits", got)
		}
		for _, n := range nodes {
			checkNames(t, scrape(n))
			checkBeans(t, n)
		}
		remove(t, "read")
	})
}
