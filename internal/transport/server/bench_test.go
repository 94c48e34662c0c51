package server

// These benchmarks use the loopback interface. They compare the server with a simple echo server
// using one goroutine per connection and one write per response.

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/highwater/highwater/internal/transport/rpc"

	"github.com/highwater/highwater/internal/insight/meter"
	"github.com/highwater/highwater/internal/security/tlsconf/tlstest"
	"github.com/highwater/highwater/internal/testkit/wait"
)

// TestNoAllocations verifies that small requests don't allocate once the pools are warm.
func TestNoAllocations(t *testing.T) {
	reused := &rpc.Pending{}
	var h rpc.Handler = func(r *rpc.Request) *rpc.Pending {
		*reused = rpc.Pending{Deadline: r.Received, Finish: func(r *rpc.Request, _ bool) { r.Response.Buf = append(r.Response.Buf, "1234"...) }}
		return reused
	}
	w := start(t, Config{IdleTime: 1e12}, map[int16]rpc.Handler{waitKey: h})
	c := w.dial()
	f := func(what string, b []byte, answers int, most float64) {
		t.Helper()
		in := make([]byte, answers*12)
		turn := func() {
			// Thousands of turns wait for a timer, so the limit is for each one.
			if err := c.SetDeadline(time.Now().Add(wait.Patience)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Write(b); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(c, in); err != nil {
				t.Fatal(err)
			}
		}
		for range 100 {
			turn()
		}
		const turns = 2000
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range turns {
			turn()
		}
		runtime.ReadMemStats(&after)
		// A few allocations are normal because the garbage collector empties pools, and goroutines
		// of other tests may be exiting.
		if n := float64(after.Mallocs-before.Mallocs) / turns; n > most+0.1 && !raceEnabled {
			t.Errorf("%s: %.2f allocations each", what, n)
		}
	}
	one := frame(echoKey, 0, 1, false, []byte("1234"))
	f("a small request", one, 1, 0)
	var ten []byte
	for range 10 {
		ten = append(ten, one...)
	}
	f("ten small requests", ten, 10, 0)
	// Package net allocates an error when a read is interrupted, which happens once per wake-up.
	f("one that waits", frame(waitKey, 0, 1, false, nil), 1, 1)
	f("one that waits and more behind it", append(frame(waitKey, 0, 1, false, nil), ten...), 11, 1)
}

// null is the server to compare with.
func null(b *testing.B) net.Addr {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { l.Close() })
	go func() {
		for {
			nc, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer nc.Close()
				r := bufio.NewReaderSize(nc, 4096)
				buf := make([]byte, 4096)
				for {
					if _, err := io.ReadFull(r, buf[:4]); err != nil {
						return
					}
					n := 4 + int(binary.BigEndian.Uint32(buf))
					if _, err := io.ReadFull(r, buf[4:n]); err != nil {
						return
					}
					binary.BigEndian.PutUint32(buf, 68-4)
					if _, err := nc.Write(buf[:68]); err != nil {
						return
					}
				}
			}()
		}
	}()
	return l.Addr()
}

func BenchmarkSmall(b *testing.B) {
	body := make([]byte, 60)
	request := frame(echoKey, 0, 1, false, body)
	for _, server := range []string{"null", "highwater", "metered"} {
		for _, depth := range []int{1, 10} {
			name := server + "/alone"
			if depth > 1 {
				name = server + "/10deep"
			}
			b.Run(name, func(b *testing.B) {
				var addr net.Addr
				if server == "null" {
					addr = null(b)
				} else {
					c := Config{IdleTime: 1e12}
					if server == "metered" {
						c.Requests = new(meter.Requests)
					}
					w := start(b, c, nil)
					a, _ := w.Addr("PLAINTEXT")
					addr = net.TCPAddrFromAddrPort(a)
				}
				const conns = 10
				each := b.N/conns/depth + 1
				out := make([]byte, 0, depth*len(request))
				for range depth {
					out = append(out, request...)
				}
				done := make(chan error, conns)
				b.ResetTimer()
				b.ReportAllocs()
				for range conns {
					go func() {
						nc, err := net.Dial("tcp", addr.String())
						if err == nil {
							defer nc.Close()
							in := make([]byte, 68*depth)
							for range each {
								if _, err = nc.Write(out); err != nil {
									break
								}
								if _, err = io.ReadFull(nc, in); err != nil {
									break
								}
							}
						}
						done <- err
					}()
				}
				for range conns {
					if err := <-done; err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// BenchmarkLarge has one producer that waits for each response.
func BenchmarkLarge(b *testing.B) {
	pair := tlstest.Authority(b, "broker")
	cert, err := tls.LoadX509KeyPair(pair.File, pair.File)
	if err != nil {
		b.Fatal(err)
	}
	wipeBuffers = false
	defer func() { wipeBuffers = true }()
	for _, protocol := range []string{"PLAINTEXT", "SSL"} {
		for _, kb := range []int{17, 130, 1000} {
			b.Run(fmt.Sprintf("%s/%dKB", protocol, kb), func(b *testing.B) {
				l := Listener{Name: protocol, Host: "127.0.0.1"}
				if protocol == "SSL" {
					l.Wrap = wrapWith(cert)
				}
				c := secured{start(b, Config{QueuedBytes: 256 << 20, Listeners: []Listener{l}}, stallHandlers), protocol}.connect()
				request, response := sized(zeroKey, kb<<10), make([]byte, 8)
				b.SetBytes(int64(len(request)))
				b.ReportAllocs()
				for b.Loop() {
					_, err := c.Write(request)
					if err == nil {
						_, err = io.ReadFull(c, response)
					}
					if err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
