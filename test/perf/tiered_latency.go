package main

import (
	"cmp"
	crand "crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/test/peer"
)

const (
	storeRateRow   = "S3 rate"
	storeSentRow   = "S3 sent / stored"
	storeMemoryRow = "S3 peak memory"

	storeLatency = 100 * time.Millisecond
	storeBytes   = 1 << 30 // in each topic
	crowdSize    = 300
)

// storeSetup is one way to configure a broker for a distant store.
type storeSetup struct {
	name         string
	sealed, disk bool // compressed and encrypted; with the cache in a directory
}

var storeSetups = []storeSetup{{name: "plain"}, {name: "sealed", sealed: true}, {name: "disk", sealed: true, disk: true}}

// distantStore measures reads from an S3 server that lets each request wait.
func distantStore(s peer.Software, setup storeSetup, o *options, put func(string, float64)) error {
	store := objstoretest.StartS3(objstoretest.S3Options{IgnoreChecksums: true})
	defer store.Close()
	configure := func(home string) ([]string, error) {
		own, err := setup.properties(s, home, o)
		return append(own, store.Properties()...), err
	}
	return withTiers(s, 1, o, configure, func(r *rival) error {
		d := &distantReads{rival: r, store: store, put: func(row, what string, value float64) {
			put(fmt.Sprintf("%s, %s, %s", row, setup.name, what), value)
		}}
		one, err := d.oneConsumer(1, int(storeBytes*o.scale))
		// The crowds come first, or they would be charged for the memory of 16 partitions' uploads.
		if err == nil && s != peer.Kafka {
			err = errors.Join(d.crowd(one, time.Duration(o.scale*float64(20*time.Second))), d.pausedCrowd(one))
		}
		if err == nil {
			_, err = d.oneConsumer(16, int(storeBytes*o.scale))
		}
		return err
	})
}

// properties gives Kafka the sizes that Highwater has by default.
func (setup storeSetup) properties(s peer.Software, home string, o *options) ([]string, error) {
	const cache, classes = "rsm.config.fetch.chunk.cache.", "io.aiven.kafka.tieredstorage.fetch.cache."
	lines := []string{"rsm.config.storage.s3.path.style.access.enabled=true", "socket.send.buffer.bytes=102400"}
	if setup.disk {
		lines = append(lines, cache+"class="+classes+"DiskChunkCache", cache+"size=2147483648", cache+"path="+home+"/cache")
	} else if s == peer.Kafka {
		lines = append(lines, cache+"class="+classes+"MemoryChunkCache", cache+"size=100663296")
	}
	if s == peer.Kafka {
		plugin := "remote.log.storage.manager.class.path=" + o.s3Plugin + "/*"
		lines = append(lines, plugin, cache+"prefetch.max.size=33554432", cache+"thread.pool.size=10")
	}
	if !setup.sealed {
		return lines, nil
	}
	const encryption = "rsm.config.encryption."
	lines = append(lines, "rsm.config.compression.enabled=true", encryption+"enabled=true", encryption+"key.pair.id=k", encryption+"key.pairs=k",
		encryption+"key.pairs.k.public.key.file="+home+"/public.pem", encryption+"key.pairs.k.private.key.file="+home+"/private.pem")
	return lines, errors.Join(writeKeyPair(home), os.Mkdir(home+"/cache", 0o755))
}

func writeKeyPair(dir string) error {
	key, err := rsa.GenerateKey(crand.Reader, 2048)
	if err != nil {
		return err
	}
	private, err1 := x509.MarshalPKCS8PrivateKey(key)
	public, err2 := x509.MarshalPKIXPublicKey(&key.PublicKey)
	return errors.Join(err1, err2,
		os.WriteFile(dir+"/private.pem", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600),
		os.WriteFile(dir+"/public.pem", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), 0o600))
}

// distantReads is a node with its store.
type distantReads struct {
	*rival
	store *objstoretest.S3
	put   func(row, what string, value float64)
}

// storedTopic has the same records in each partition. Those below end are in closed segments.
type storedTopic struct {
	name       string
	partitions int
	end        int64
}

// oneConsumer reads a new topic from the broker's disk, and then once from the store.
func (d *distantReads) oneConsumer(partitions, bytes int) (storedTopic, error) {
	t, what := storedTopic{name: fmt.Sprint("of", partitions), partitions: partitions}, fmt.Sprint(partitions, " part.")
	if err := d.fill(&t, bytes); err != nil {
		return t, err
	}
	local, err := d.consume(t)
	before := d.store.Contents().Bytes
	d.put(storeMemoryRow, what+", uploads", d.peakDuring(func() { err = cmp.Or(err, d.upload(t)) }))
	if err != nil {
		return t, err
	}
	stored, sent := d.store.Contents().Bytes-before, d.store.Sent()
	remote, err := d.consume(t)
	d.put(storeRateRow, what+", still local", local)
	d.put(storeRateRow, what, remote)
	d.put(storeSentRow, what, float64(d.store.Sent()-sent)/float64(stored))
	return t, err
}

// fill writes four closed segments to each partition. No batch repeats within a chunk, because that
// would compress too well.
func (d *distantReads) fill(t *storedTopic, bytes int) error {
	var batches [64][]byte
	for i := range batches {
		batches[i], _ = randomBatch(rand.New(rand.NewPCG(1, uint64(i))), 100_000, 1024, "") // only a codec can fail
	}
	size := len(batches[0])
	perSegment := bytes / t.partitions / 4 / size
	t.end = int64(4 * perSegment * int(binary.BigEndian.Uint32(batches[0][57:])))
	err := within(d.addr, func(c *conn) error {
		create := peer.CreateTopics(peer.NewTopic(t.name, int32(t.partitions), 1, fmt.Sprint("segment.bytes=", perSegment*size)))
		create.Version = 4
		_, err := c.call(create)
		return err
	})
	if err == nil {
		_, err = ready(d.addr, t.name, t.partitions)
	}
	for p := 0; p < t.partitions && err == nil; p++ {
		written, deadline := 0, time.Now().Add(5*time.Minute)
		frame := func() []byte {
			b := produceFrame(t.name, 1, batches[written%len(batches)])
			binary.BigEndian.PutUint32(b[len(b)-size-8:], uint32(p))
			return b
		}
		_, err = shallow(d.addr, 1, func() bool { return written <= 4*perSegment }, frame(), func(answer []byte) ([]byte, error) {
			if err := taken(answer, t.name); err == nil {
				written++
			} else if written > 0 || time.Now().After(deadline) { // a new leader may refuse the first
				return nil, err
			}
			return frame(), nil
		})
	}
	return err
}

// upload returns when the closed segments are only in the store.
func (d *distantReads) upload(t storedTopic) error {
	d.store.SetLatency(0, 0)
	defer d.store.SetLatency(storeLatency, storeLatency)
	if err := errors.Join(alterTopic(d.addr, t.name, "remote.storage.enable", "true"), alterTopic(d.addr, t.name, "local.retention.bytes", "1")); err != nil {
		return err
	}
	return poll("the uploads", func() (bool, error) {
		<-time.After(200 * time.Millisecond)
		files, err := filepath.Glob(filepath.Join(d.nodes[0].Data(), t.name+"-*", "*.log*"))
		return len(files) == t.partitions, err
	})
}

// consume reads the closed segments with the default sizes of Java's consumer, and returns MB/s.
// Like that consumer, it asks last for the partitions that have just had records.
func (d *distantReads) consume(t storedTopic) (float64, error) {
	c, err := dial(d.addr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	var left []kmsg.FetchRequestTopicPartition
	for p := range int32(t.partitions) {
		left = append(left, kmsg.FetchRequestTopicPartition{Partition: p, PartitionMaxBytes: 1 << 20})
	}
	var answer []byte
	began, bytes := time.Now(), 0
	if err := c.SetDeadline(began.Add(10 * time.Minute)); err != nil {
		return 0, err
	}
	for len(left) > 0 {
		q := &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20, Topics: []kmsg.FetchRequestTopic{{Topic: t.name, Partitions: left}}}
		a := kmsg.FetchResponse{Version: q.Version}
		if _, err = c.Write(formatter.AppendRequest(nil, q, 7)); err == nil {
			answer, err = c.frame(answer)
		}
		if err == nil {
			err = a.ReadFrom(answer[4:])
		}
		if err != nil {
			return 0, err
		}
		for _, p := range a.Topics[0].Partitions {
			if p.ErrorCode != 0 {
				return 0, fmt.Errorf("fetch: error code %d of the partition", p.ErrorCode)
			}
			next, size := wholeBatches(p.RecordBatches)
			bytes += size
			if size > 0 {
				left = slices.DeleteFunc(left, func(o kmsg.FetchRequestTopicPartition) bool { return o.Partition == p.Partition })
			}
			if size > 0 && next < t.end {
				left = append(left, kmsg.FetchRequestTopicPartition{Partition: p.Partition, FetchOffset: next, PartitionMaxBytes: 1 << 20})
			}
		}
	}
	return float64(bytes) / 1e6 / time.Since(began).Seconds(), nil
}

// peakDuring returns the node's highest resident megabytes while f runs.
func (d *distantReads) peakDuring(f func()) (peak float64) {
	var over atomic.Bool
	go func() {
		f()
		over.Store(true)
	}()
	for ; !over.Load(); <-time.After(20 * time.Millisecond) {
		_, mb := d.cost()
		peak = max(peak, mb)
	}
	return peak
}

// atEachOffset runs f for each of a crowd of readers, and waits for all.
func (t storedTopic) atEachOffset(f func(i int, offset int64) error) error {
	var readers sync.WaitGroup
	var errs [crowdSize]error
	for i := range errs {
		readers.Go(func() { errs[i] = f(i, t.end*int64(i)/crowdSize) })
	}
	readers.Wait()
	return cmp.Or(errs[:]...)
}

// crowd lets many readers fetch at full speed.
func (d *distantReads) crowd(t storedTopic, round time.Duration) (err error) {
	var bytes atomic.Int64
	began, what := time.Now(), fmt.Sprint(crowdSize, " readers")
	d.put(storeMemoryRow, what, d.peakDuring(func() {
		err = t.atEachOffset(func(_ int, offset int64) error {
			n, _, err := oldRecords{d.rival, t.name, t.end}.read(offset, every(0, round))
			bytes.Add(n)
			return err
		})
	}))
	d.put(storeRateRow, what, float64(bytes.Load())/1e6/time.Since(began).Seconds())
	return err
}

// pausedCrowd lets many readers stop in the middle of a response. One more then reads everything.
func (d *distantReads) pausedCrowd(t storedTopic) (err error) {
	var conns [crowdSize]*conn
	for i := range conns {
		if conns[i], err = dial(d.addr); err != nil {
			return err
		}
		defer conns[i].Close()
	}
	rate, what := 0.0, fmt.Sprint("1 beside ", crowdSize, " paused")
	d.put(storeMemoryRow, what, d.peakDuring(func() {
		if err = t.atEachOffset(func(i int, offset int64) error { return pauseInFetch(conns[i], t.name, offset) }); err == nil {
			rate, err = d.consume(t)
		}
	}))
	d.put(storeRateRow, what, rate)
	return err
}

// pauseInFetch fetches until a response has records, and reads only its length.
func pauseInFetch(c *conn, topic string, offset int64) error {
	for err := c.SetDeadline(time.Now().Add(time.Minute)); ; {
		var size int32
		if err == nil {
			_, err = c.Write(fetchFrame(topic, offset, 1<<20))
		}
		if err == nil {
			err = binary.Read(c, binary.BigEndian, &size)
		}
		if err != nil || size > 1000 {
			return err
		}
		_, err = io.CopyN(io.Discard, c, int64(size))
	}
}
