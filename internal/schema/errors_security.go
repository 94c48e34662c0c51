package schema

import "github.com/twmb/franz-go/pkg/kmsg"

// securityError is ErrorResponse for the APIs of ACLs, credentials and delegation tokens.
func securityError(req kmsg.Request, code int16, text *string) kmsg.Response {
	switch q := req.(type) {
	case *kmsg.DescribeACLsRequest:
		return &kmsg.DescribeACLsResponse{Version: q.Version, ErrorCode: code, ErrorMessage: text}
	case *kmsg.CreateACLsRequest:
		r := &kmsg.CreateACLsResponse{Version: q.Version}
		for range q.Creations {
			r.Results = append(r.Results, kmsg.CreateACLsResponseResult{ErrorCode: code, ErrorMessage: text})
		}
		return r
	case *kmsg.DeleteACLsRequest:
		r := &kmsg.DeleteACLsResponse{Version: q.Version}
		for range q.Filters {
			r.Results = append(r.Results, kmsg.DeleteACLsResponseResult{ErrorCode: code, ErrorMessage: text})
		}
		return r
	case *kmsg.DescribeUserSCRAMCredentialsRequest:
		r := &kmsg.DescribeUserSCRAMCredentialsResponse{Version: q.Version, ErrorCode: code}
		for range q.Users { // without their names, as in Kafka
			r.Results = append(r.Results, kmsg.DescribeUserSCRAMCredentialsResponseResult{ErrorCode: code})
		}
		return r
	case *kmsg.CreateDelegationTokenRequest:
		return &kmsg.CreateDelegationTokenResponse{Version: q.Version, ErrorCode: code, IssueTimestamp: -1, ExpiryTimestamp: -1, MaxTimestamp: -1}
	case *kmsg.RenewDelegationTokenRequest:
		return &kmsg.RenewDelegationTokenResponse{Version: q.Version, ErrorCode: code, ExpiryTimestamp: -1}
	case *kmsg.ExpireDelegationTokenRequest:
		return &kmsg.ExpireDelegationTokenResponse{Version: q.Version, ErrorCode: code, ExpiryTimestamp: -1}
	case *kmsg.DescribeDelegationTokenRequest:
		return &kmsg.DescribeDelegationTokenResponse{Version: q.Version, ErrorCode: code}
	}
	return nil
}
