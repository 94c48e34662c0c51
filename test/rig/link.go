package rig

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// Link is a network device that returns each packet late, with its addresses exchanged. A server
// listens on Near, and its clients connect to Far. Unlike a proxy, that leaves TCP's windows and
// the sockets' buffers in play.
type Link struct {
	Near, Far string // IP addresses

	device  *os.File
	queue   queue
	running sync.WaitGroup
}

const (
	mtu         = 9000                  // as within a cloud's network
	maxBacklog  = 30 * time.Millisecond // a capped link drops what would wait longer; a guess
	maxInFlight = 20_000                // packets; the device drops further ones

	// Packets up to this size wait in the queue, but are never dropped. TCP repeats a lone request
	// only after 200 ms, so the slowest write beside a copy would measure luck, and not the broker.
	smallPacket = 1000
)

var links atomic.Int32 // gives each link a subnet

// NewLink returns a link without delay or cap. The program must have called Isolate.
func NewLink() (*Link, error) {
	if !isolated() {
		return nil, errors.New("a link changes routes and TCP's settings: call Isolate first")
	}
	subnet := byte(links.Add(1))
	name := fmt.Sprint("far", subnet)
	device, err := newDevice(name, unix.IFF_TUN)
	if err != nil {
		return nil, err
	}
	l := &Link{Near: fmt.Sprintf("10.9.%d.1", subnet), Far: fmt.Sprintf("10.9.%d.2", subnet), device: device}
	err = errors.Join(
		run("ip", "address", "add", l.Near+"/24", "dev", name),
		run("ip", "link", "set", name, "mtu", fmt.Sprint(mtu), "txqueuelen", fmt.Sprint(maxInFlight), "up"),
		// Results must depend neither on the machine's tuning nor on earlier connections.
		set("/proc/sys/net/ipv4/tcp_rmem", "4096 131072 6291456"),
		set("/proc/sys/net/ipv4/tcp_wmem", "4096 16384 4194304"),
		set("/proc/sys/net/ipv4/tcp_congestion_control", "reno"),
		set("/proc/sys/net/ipv4/tcp_no_metrics_save", 1),
	)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	inFlight := make(chan delayed, maxInFlight)
	l.running.Go(func() { l.receive(inFlight) })
	l.running.Go(func() {
		for packet := range inFlight {
			packet.await()
			l.device.Write(packet.bytes) // a failure is a lost packet
		}
	})
	return l, nil
}

// Limit sets the round trip and the cap, which both directions share. Zero means none.
func (l *Link) Limit(roundTrip time.Duration, mbPerSecond float64) {
	l.queue.setLimits(Limits{Latency: roundTrip / 2, MBPerSecond: mbPerSecond})
}

// Close removes the device.
func (l *Link) Close() error {
	defer l.running.Wait()
	return l.device.Close()
}

func (l *Link) receive(inFlight chan<- delayed) {
	defer close(inFlight)
	buffer := make([]byte, mtu)
	for {
		n, err := l.device.Read(buffer)
		if err != nil {
			return
		}
		now, isIPv4 := time.Now(), buffer[0]>>4 == 4
		overflows := n > smallPacket && l.queue.backlog(now) > maxBacklog
		if !isIPv4 || overflows {
			continue
		}
		source, destination := buffer[12:16], buffer[16:20] // their order changes no checksum
		inFlight <- delayed{l.queue.add(now, n), slices.Concat(buffer[:12], destination, source, buffer[20:n])}
	}
}
