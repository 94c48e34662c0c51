// Package freeport finds TCP ports that a node can listen on, even after it was killed and
// restarted.
package freeport

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// The port range used by Find. Operating systems assign outgoing connections ports from a higher
// range, so no such connection can occupy a node's port while the node is down.
const first, end = 12000, 32000

// blockSize is the number of ports that a process reserves at a time.
const blockSize = 64

// blocks holds some blocks of ports. A port is free while its node is down, so checking it isn't
// enough to keep others away. Each user therefore binds the UDP port at the start of a block before
// it uses the block's other ports.
type blocks struct {
	locks     []net.PacketConn
	next, end int // the unused ports of the newest block
}

// reserved stays open until the process exits.
var reserved struct {
	sync.Mutex
	blocks
}

// Find returns n consecutive ports that are free, at most 63. It doesn't return them again, in this
// process or in another one, until this process has exited.
func Find(n int) ([]int, error) {
	reserved.Lock()
	defer reserved.Unlock()
	return reserved.find(n)
}

// Borrow is like Find, but keeps the ports only until release is called.
func Borrow(n int) (ports []int, release func(), err error) {
	var b blocks
	release = func() {
		for _, lock := range b.locks {
			_ = lock.Close() // nothing was sent
		}
	}
	if ports, err = b.find(n); err != nil {
		release()
		return nil, nil, err
	}
	return ports, release, nil
}

func (b *blocks) find(n int) ([]int, error) {
	if n >= blockSize {
		return nil, fmt.Errorf("find %d free ports in a row: the limit is %d", n, blockSize-1)
	}
	var err error
	for range 1000 {
		if b.end-b.next < n {
			if err = b.reserve(); err != nil {
				continue
			}
		}
		ports := make([]int, n)
		err = nil
		for i := range ports {
			ports[i] = b.next
			b.next++
			err = errors.Join(err, Check(ports[i]))
		}
		if err == nil {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("find %d free ports in a row between %d and %d: %w", n, first, end, err)
}

// reserve tries one random block.
func (b *blocks) reserve() error {
	start := first + blockSize*rand.IntN((end-first)/blockSize)
	lock, err := net.ListenPacket("udp4", fmt.Sprintf("127.0.0.1:%d", start))
	if err != nil {
		return err
	}
	b.locks = append(b.locks, lock)
	b.next, b.end = start+1, start+blockSize
	return nil
}

// Check returns an error if it is currently impossible to listen on the port.
func Check(port int) error {
	l, err := net.Listen("tcp4", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return err
	}
	return l.Close()
}
