package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/test/peer"
)

const (
	moveRow      = "move: time / copy over TCP"
	throttledRow = "move: throttled, % off its rate"

	movedBytes    = 10e9
	throttleRate  = 50_000_000
	throttledTime = 30 * time.Second
)

// moves adds a second replica to a large partition. It compares the time with plain copies of the
// same files, and then measures how well a throttled move keeps its rate.
func moves(r *rival, o *options, put func(string, float64)) error {
	err := withPartition(r, "moved", movedBytes*o.scale, func(files []string, size int64) error {
		var took [3]time.Duration
		scratch := filepath.Join(o.dir, "copy")
		for i, work := range []func() error{
			func() error { return copyFiles(files, scratch) },
			func() error { return copyOverTCP(files, scratch) },
			func() error { return addReplica(r, "moved") },
		} {
			if err := prepareMemory(o.dir, size); err != nil {
				return err
			}
			begin := time.Now()
			if err := work(); err != nil {
				return err
			}
			took[i] = time.Since(begin)
			if err := os.RemoveAll(scratch); err != nil {
				return err
			}
		}
		put(fmt.Sprintf("copy %.0f GB from file to file", float64(size)/1e9), took[0].Seconds())
		put(fmt.Sprintf("copy %.0f GB over TCP", float64(size)/1e9), took[1].Seconds())
		put(fmt.Sprintf("reassign %.0f GB", float64(size)/1e9), took[2].Seconds())
		put(moveRow, took[2].Seconds()/took[1].Seconds())
		return nil
	})
	if err != nil {
		return err
	}
	return withPartition(r, "throttled", throttleRate*throttledTime.Seconds()*o.scale, func(_ []string, size int64) error {
		for i, side := range []string{"leader", "follower"} {
			n := r.nodes[i]
			id := strconv.Itoa(n.ID())
			if err := errors.Join(
				alterTopic(r.addr, "throttled", side+".replication.throttled.replicas", "0:"+id),
				alterConfig(n.Addr(), kmsg.ConfigResourceTypeBroker, id, side+".replication.throttled.rate", strconv.Itoa(throttleRate)),
			); err != nil {
				return err
			}
		}
		begin := time.Now()
		if err := addReplica(r, "throttled"); err != nil {
			return err
		}
		share := float64(size) / time.Since(begin).Seconds() / throttleRate
		put(throttledRow, 100*max(share-1, 1-share))
		return nil
	})
}

// withPartition fills a new partition on the first node and calls use with its segments. It deletes
// the topic afterwards and waits until the space is free.
func withPartition(r *rival, topic string, bytes float64, use func(files []string, size int64) error) error {
	if err := createOn(r.addr, topic, r.nodes[0]); err != nil {
		return err
	}
	if err := acknowledged(r.addr, topic); err != nil {
		return err
	}
	fill := produce(writing{topic: topic, batch: 102400, record: 1024, gb: bytes / 1e9, depth: 5, conns: 1})
	s, err := fill(&rival{addr: r.addr, pids: r.pids}, 1)
	if err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(r.nodes[0].Data(), topic+"-0", "*.log"))
	if err != nil {
		return err
	}
	if err := use(files, int64(s.GB*1e9)); err != nil {
		return err
	}
	q := kmsg.NewPtrDeleteTopicsRequest()
	q.Version, q.TopicNames = 3, []string{topic}
	if err := within(r.addr, func(c *conn) error { _, err := c.call(q); return err }); err != nil {
		return err
	}
	return poll("the deletion of "+topic, func() (bool, error) {
		for _, n := range r.nodes {
			if left, err := filepath.Glob(filepath.Join(n.Data(), topic+"-0*")); len(left) > 0 || err != nil {
				return false, err
			}
		}
		return true, nil
	})
}

// addReplica copies a topic's partition to the second node and waits until it is in sync.
func addReplica(r *rival, topic string) error {
	q := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	q.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: topic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: nodeIDs(r.nodes[:2])}}}}
	err := within(r.addr, func(c *conn) error {
		a, err := c.call(q)
		if err != nil {
			return err
		}
		if a := a.(*kmsg.AlterPartitionAssignmentsResponse); a.ErrorCode != 0 || a.Topics[0].Partitions[0].ErrorCode != 0 {
			return fmt.Errorf("reassign %s: %+v", topic, a)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return poll("the new replica", func() (bool, error) {
		<-time.After(20 * time.Millisecond) // frequent requests would take CPU from the move
		return inSync(r.nodes[0], topic) == 2, nil
	})
}

func nodeIDs(nodes []peer.Node) (ids []int32) {
	for _, n := range nodes {
		ids = append(ids, int32(n.ID()))
	}
	return ids
}

// concatenate writes files to w. The kernel copies the bytes if w is a file or a socket.
func concatenate(w io.Writer, files []string) error {
	for _, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		_, err = io.Copy(w, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func copyFiles(files []string, to string) error {
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	return errors.Join(concatenate(f, files), f.Close())
}

// copyOverTCP streams files through a loopback connection, without requests or checksums.
func copyOverTCP(files []string, to string) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	sender, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		return err
	}
	sent := make(chan error, 1)
	go func() { sent <- errors.Join(concatenate(sender, files), sender.Close()) }()
	receiver, err := l.Accept()
	if err != nil {
		return err
	}
	defer receiver.Close()
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	// Hide the methods that would make io.CopyBuffer ignore the large buffer.
	_, err = io.CopyBuffer(struct{ io.Writer }{f}, struct{ io.Reader }{receiver}, make([]byte, 1<<20))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return <-sent
}
