package console

import (
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// shares counts the work in progress, in total and for each owner.
type shares struct {
	limit int

	mu      sync.Mutex
	byOwner map[string]int
	total   int
}

// enter counts one more, if the limit allows it. With shared, an owner gets only a quarter.
func (s *shares) enter(owner string, shared bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total == s.limit || (shared && s.byOwner[owner] >= s.limit/4) {
		return false
	}
	if s.byOwner == nil {
		s.byOwner = map[string]int{}
	}
	s.total, s.byOwner[owner] = s.total+1, s.byOwner[owner]+1
	return true
}

func (s *shares) leave(owner string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total, s.byOwner[owner] = s.total-1, s.byOwner[owner]-1
	if s.byOwner[owner] == 0 {
		delete(s.byOwner, owner)
	}
}

// The limits for logins are guesses. Anybody can try one, and it costs the node a key derivation
// and a handshake.
const (
	maxLogins  = 16 // in progress, including those that wait for their turn
	loginBurst = 20
	loginEvery = 200 * time.Millisecond // after the burst
)

// newLoginPace spaces out logins. They wait instead of failing, so that a flood from one address
// only delays the other users.
func newLoginPace() *rate.Limiter { return rate.NewLimiter(rate.Every(loginEvery), loginBurst) }

// senderOf returns the address of a request. One IPv6 machine often has a whole /64.
func senderOf(r *http.Request) string {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	addr := from.Addr().Unmap()
	network, _ := addr.Prefix(min(addr.BitLen(), 64)) // the length is valid
	return network.String()
}
