package dev

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"
)

// labDialer makes the connections of one client, and can take them away from a failed node.
//
// A client waits for a frozen node until its request times out, so the lab would measure that
// timeout and not the cluster. Short timeouts don't solve this: franz-go retries on the same node,
// and its request for the new leaders can wait for seconds behind those retries.
type labDialer struct {
	mu      sync.Mutex            // guards the fields below
	conns   map[string][]net.Conn // by address; includes those that the client has closed
	avoided []string
}

func (d *labDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if slices.Contains(d.avoided, addr) {
		_ = conn.Close() // nothing was written
		return nil, &net.OpError{Op: "dial", Net: network, Addr: conn.RemoteAddr(), Err: syscall.ECONNREFUSED}
	}
	if d.conns == nil {
		d.conns = make(map[string][]net.Conn)
	}
	d.conns[addr] = append(d.conns[addr], conn)
	return conn, nil
}

// avoid closes the connections to addresses and refuses new ones, as if their processes had ended.
// This lasts until the next call.
func (d *labDialer) avoid(addrs ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.avoided = addrs
	for _, addr := range addrs {
		for _, conn := range d.conns[addr] {
			_ = conn.Close() // the client sends its requests again
		}
		delete(d.conns, addr)
	}
}
