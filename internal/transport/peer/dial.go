package peer

import (
	"context"
	"net"
)

// dialer connects to hosts that may have multiple addresses, such as an IPv4 and an IPv6 address.
//
// net.Dialer tries all of them, but returns the error of the first one. If that address refuses the
// connection because the node listens on the other one, and the other one doesn't respond, the
// error looks as if the process had exited. dialer therefore only reports a refusal if every
// address refuses.
type dialer struct {
	connect func(ctx context.Context, network, address string) (net.Conn, error)
	lookup  func(ctx context.Context, host string) ([]string, error)
}

func newDialer() dialer {
	return dialer{connect: new(net.Dialer).DialContext, lookup: net.DefaultResolver.LookupHost}
}

func (d dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := d.connect(ctx, network, address)
	if !Refused(err) {
		return conn, err
	}
	host, port, splitErr := net.SplitHostPort(address)
	if splitErr != nil {
		return nil, splitErr
	}
	addresses, lookupErr := d.lookup(ctx, host)
	if lookupErr != nil {
		return nil, lookupErr
	}
	if len(addresses) == 1 {
		return nil, err
	}
	for _, a := range addresses {
		if conn, err := d.connect(ctx, network, net.JoinHostPort(a, port)); !Refused(err) {
			return conn, err
		}
	}
	return nil, err
}

// DefaultDial returns the Dial of a Config that has none.
func DefaultDial() Dial { return newDialer().dial }
