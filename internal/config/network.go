package config

import (
	"fmt"
	"strings"
)

const preferIPv4 = "-Djava.net.preferIPv4Stack"

// ListenNetwork returns the network on which to listen at a host. Like Java, Go opens the hosts ""
// and 0.0.0.0 for IPv6 too. An operator who has turned that off may have no firewall for IPv6. Any
// other host says itself what it wants.
func ListenNetwork(host string, getenv func(string) string) string {
	onlyIPv4 := false
	for _, option := range JavaOptions(getenv) {
		if name, value, _ := strings.Cut(option, "="); name == preferIPv4 {
			onlyIPv4 = strings.EqualFold(strings.Trim(value, `"'`), "true")
		}
	}
	if onlyIPv4 && (host == "" || host == "0.0.0.0") {
		return "tcp4"
	}
	return "tcp"
}

// smallSocketBuffer is the size below which a buffer can't hold one large batch.
const smallSocketBuffer = 1 << 20

// SmallSocketBuffers returns advice about fixed socket buffers that limit a long link. Kafka's
// sample file sets them, so many files do without anybody having chosen them.
func (b *Broker) SmallSocketBuffers() (found []Finding) {
	const roundTripsPerSecond = 20
	for _, key := range []string{"socket.send.buffer.bytes", "socket.receive.buffer.bytes"} {
		_, set := b.Static(key)
		size := b.number(key)
		if !b.IsBroker || !set || size <= 0 || size >= smallSocketBuffer {
			continue
		}
		found = append(found, Finding{
			Level: LevelAdvice, Key: key,
			Text: fmt.Sprintf("%s=%d limits a connection to about %.1f MB/s at a round trip of %d ms.", key, size, float64(size)*roundTripsPerSecond/1e6, 1000/roundTripsPerSecond),
			Fix:  "Remove it. The operating system then adapts the buffer to each link.",
		})
	}
	return found
}

// FixesFetchers reports whether the file or a dynamic config sets num.replica.fetchers.
func (b *Broker) FixesFetchers() bool { return b.explicit("num.replica.fetchers") }
