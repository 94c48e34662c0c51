package objstore

import (
	"context"
	"net"
)

// For the tests with package objstoretest, which imports this one.
var (
	CheckContract = checkContract
	Unknown       = unknown
	Refuse        = refuse
)

// SetHosts replaces DNS. hosts has an address for each name that exists.
func (s *S3) SetHosts(hosts map[string]string) {
	s.transport.Proxy = nil
	s.transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		name, _, _ := net.SplitHostPort(address)
		if hosts[name] == "" {
			return nil, &net.DNSError{Name: name, Err: "no such host", IsNotFound: true}
		}
		return new(net.Dialer).DialContext(ctx, network, hosts[name])
	}
}

// LeaveUpload begins an upload, as a process does that then crashes.
func (s *S3) LeaveUpload(ctx context.Context, key string) error {
	_, err := s.begin(ctx, key)
	return err
}

// AbortAll does what a lifecycle rule may do.
func (s *S3) AbortAll(ctx context.Context, key string) error { return s.abortAll(ctx, key) }
