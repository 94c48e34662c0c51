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

// reserved holds this process's blocks. A port is free while its node is down, so checking it isn't
// enough to keep other processes away. Each of them therefore binds the UDP port at the start of a
// block before it uses the block's other ports.
var reserved struct {
	sync.Mutex
	locks     []net.PacketConn // open until the process exits
	next, end int              // the unused ports of the newest block
}

// Find returns n consecutive ports that are free, at most 63. It doesn't return them again, in this
// process or in another one, until this process has exited.
func Find(n int) ([]int, error) {
	if n >= blockSize {
		return nil, fmt.Errorf("find %d free ports in a row: the limit is %d", n, blockSize-1)
	}
	reserved.Lock()
	defer reserved.Unlock()
	var err error
	for range 1000 {
		if reserved.end-reserved.next < n {
			if err = reserveBlock(); err != nil {
				continue
			}
		}
		ports := make([]int, n)
		err = nil
		for i := range ports {
			ports[i] = reserved.next
			reserved.next++
			err = errors.Join(err, Check(ports[i]))
		}
		if err == nil {
			return ports, nil
		}
	}
	return nil, fmt.Errorf("find %d free ports in a row between %d and %d: %w", n, first, end, err)
}

// reserveBlock tries one random block.
func reserveBlock() error {
	start := first + blockSize*rand.IntN((end-first)/blockSize)
	lock, err := net.ListenPacket("udp4", fmt.Sprintf("127.0.0.1:%d", start))
	if err != nil {
		return err
	}
	reserved.locks = append(reserved.locks, lock)
	reserved.next, reserved.end = start+1, start+blockSize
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
