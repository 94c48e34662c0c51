package main

// This file turns the null broker into a cluster. The leader acknowledges a Produce request once
// its followers have the batches, which they fetch with long polls. This is the minimum that any
// replicated log must do. A follower requests data from its own log end, receives bytes, checks
// their CRC, writes them, and sends the next request, which also reports the follower's progress to
// the leader.

import (
	"bufio"
	"encoding/binary"
	"hash/crc32"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

// followerHello is sent by a follower in place of a request's size, to identify itself.
const followerHello = 1 << 30

// fetchBytes is the maximum size of one response to a follower.
const fetchBytes = 1 << 20

// everything is the name of the single log that all topics share in a cluster.
var everything = []byte("everything")

// producer is a connection with requests that wait for followers.
type producer struct {
	conn *net.TCPConn
	mu   sync.Mutex
	out  []byte // responses that are ready to be sent
}

type waiter struct {
	end  int64 // a position in the log, in bytes
	of   *producer
	resp []byte
}

// cluster is the leader's view of its followers.
var cluster struct {
	mu      sync.Mutex
	at      map[int]int64 // log end of each follower
	waiters []waiter      // ordered by end
	idle    []chan struct{}
}

// wait sends resp once all followers have everything that is currently in the log.
func (p *producer) wait(resp []byte) {
	t := find(nil)
	t.mu.Lock()
	end := t.files[0].size
	t.mu.Unlock()
	c := &cluster
	c.mu.Lock()
	c.waiters = append(c.waiters, waiter{end, p, append([]byte(nil), resp...)})
	for _, ready := range c.idle {
		ready <- struct{}{}
	}
	c.idle = c.idle[:0]
	c.mu.Unlock()
}

// advance records a follower's progress and sends the responses waiting for it.
func advance(id int, at int64) {
	c := &cluster
	c.mu.Lock()
	if c.at == nil {
		c.at = map[int]int64{}
	}
	c.at[id] = at
	var touched []*producer
	if len(c.at) == *followers {
		for _, other := range c.at {
			at = min(at, other)
		}
		n := 0
		for ; n < len(c.waiters) && c.waiters[n].end <= at; n++ {
			w := &c.waiters[n]
			w.of.mu.Lock()
			if len(w.of.out) == 0 {
				touched = append(touched, w.of)
			}
			w.of.out = append(w.of.out, w.resp...)
			w.of.mu.Unlock()
		}
		c.waiters = append(c.waiters[:0], c.waiters[n:]...)
	}
	c.mu.Unlock()
	for _, p := range touched {
		p.mu.Lock()
		_, _ = p.conn.Write(p.out) // if the connection is closed, its reader detects it
		p.out = p.out[:0]
		p.mu.Unlock()
	}
}

// serveFollower responds to each request from a follower with the part of the log that the follower
// doesn't have yet.
func serveFollower(c *net.TCPConn, r io.Reader) {
	var b [12]byte
	if _, err := io.ReadFull(r, b[:4]); err != nil {
		return
	}
	id := int(binary.BigEndian.Uint32(b[:]))
	t, ready := find(nil), make(chan struct{}, 1)
	for {
		if _, err := io.ReadFull(r, b[:8]); err != nil {
			return
		}
		from := int64(binary.BigEndian.Uint64(b[:]))
		advance(id, from)
		end := func() int64 {
			t.mu.Lock()
			defer t.mu.Unlock()
			return t.files[0].size
		}
		to := end()
		for to == from {
			cluster.mu.Lock()
			to = end()
			if to == from {
				cluster.idle = append(cluster.idle, ready)
			}
			cluster.mu.Unlock()
			if to == from {
				<-ready
				to = end()
			}
		}
		n := int(min(to-from, fetchBytes))
		binary.BigEndian.PutUint32(b[:], uint32(n))
		if n <= 16<<10 {
			out := make([]byte, 4+n)
			copy(out, b[:4])
			if _, err := t.files[0].file.ReadAt(out[4:], from); err != nil {
				log.Fatal(err)
			}
			if _, err := c.Write(out); err != nil {
				return
			}
			continue
		}
		if err := sendRange(c, b[:4], t.files[0].file, from, n); err != nil {
			return
		}
	}
}

// follow copies a leader's log until the connection is closed.
func follow() error {
	f, err := os.Create(filepath.Join(*dir, "follower-"+strconv.Itoa(*id)))
	if err != nil {
		return err
	}
	c, err := net.Dial("tcp", *leader)
	if err != nil {
		return err
	}
	hello := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, followerHello), uint32(*id))
	if _, err := c.Write(hello); err != nil {
		return err
	}
	r := bufio.NewReaderSize(c, 64<<10)
	buf := make([]byte, fetchBytes)
	for at := int64(0); ; {
		if _, err := c.Write(binary.BigEndian.AppendUint64(nil, uint64(at))); err != nil {
			return err
		}
		if _, err := io.ReadFull(r, buf[:4]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(buf)
		if _, err := io.ReadFull(r, buf[:n]); err != nil {
			return err
		}
		crc32.Checksum(buf[:n], castagnoli)
		if _, err := f.WriteAt(buf[:n], at); err != nil {
			return err
		}
		at += int64(n)
	}
}

// sendRange sends head and then n bytes of a file.
func sendRange(c *net.TCPConn, head []byte, f *os.File, from int64, n int) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	var fail error
	err = raw.Write(func(fd uintptr) bool {
		for len(head) > 0 {
			n, err := unix.SendmsgN(int(fd), head, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL)
			if err == unix.EAGAIN {
				return false
			}
			if err != nil {
				fail = err
				return true
			}
			head = head[n:]
		}
		for n > 0 {
			sent, err := unix.Sendfile(int(fd), int(f.Fd()), &from, n)
			switch {
			case sent > 0:
				n -= sent
			case err == unix.EAGAIN:
				return false
			case err == unix.EINTR:
			default:
				fail = io.ErrUnexpectedEOF
				if err != nil {
					fail = err
				}
				return true
			}
		}
		return true
	})
	if err == nil {
		err = fail
	}
	return err
}
