package rig

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Wire is a pair of Ethernet devices, like a veth pair, that delays each frame. Unlike a Link, it
// can connect network namespaces. The devices are created in the program's own, and are down.
type Wire struct {
	ends    [2]*os.File
	running sync.WaitGroup
}

// NewWire returns a wire between two new devices. The delay applies in each direction.
func NewWire(one, other string, delay time.Duration) (*Wire, error) {
	a, err := newDevice(one, unix.IFF_TAP)
	if err != nil {
		return nil, err
	}
	b, err := newDevice(other, unix.IFF_TAP)
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	w := &Wire{ends: [2]*os.File{a, b}}
	w.carry(a, b, delay)
	w.carry(b, a, delay)
	return w, nil
}

// Close removes both devices.
func (w *Wire) Close() error {
	defer w.running.Wait()
	return errors.Join(w.ends[0].Close(), w.ends[1].Close())
}

func (w *Wire) carry(from, to *os.File, delay time.Duration) {
	inFlight := make(chan delayed, maxInFlight)
	w.running.Go(func() {
		defer close(inFlight)
		for buffer := make([]byte, mtu); ; {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			inFlight <- delayed{time.Now().Add(delay), slices.Clone(buffer[:n])}
		}
	})
	w.running.Go(func() {
		for frame := range inFlight {
			frame.await()
			to.Write(frame.bytes) // a failure is a lost frame
		}
	})
}

// newDevice creates a network device of the kind IFF_TUN or IFF_TAP. It ends with the file.
func newDevice(name string, kind uint16) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(kind | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open /dev/net/tun: %w", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("create device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), name), nil
}
