package api

// DescribeDelegationToken, versions 0 to 3 (KIP-48, 373). The response contains the HMACs, so a
// client that may describe a token can also log in with it.

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/sasl"
	"github.com/highwater/highwater/internal/transport/rpc"
)

// DescribeDelegationToken handles API 41 on a broker listener.
func (b *Broker) DescribeDelegationToken(r *rpc.Request) *rpc.Pending {
	req := kmsg.NewPtrDescribeDelegationTokenRequest()
	if !decode(r, req) {
		return nil
	}
	if err := checkTokenClient(r); err != nil {
		return refuse(r, req, err)
	}
	secret := b.Config().DelegationTokenSecretKey()
	if secret == "" {
		return refuse(r, req, kerr.DelegationTokenAuthDisabled)
	}
	owners := make(map[string]bool)
	for _, o := range req.Owners {
		owners[o.PrincipalType+":"+o.PrincipalName] = true
	}
	resp := kmsg.NewPtrDescribeDelegationTokenResponse()
	for t := range b.Image().DelegationTokens() {
		involved := append([]string{t.Owner, t.Requester}, t.Renewers...)
		if req.Owners != nil && !slices.ContainsFunc(involved, func(p string) bool { return owners[p] }) {
			continue
		}
		if slices.Contains(involved, r.Conn.Principal) ||
			b.Authorize.quietly(r, kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeDelegationToken, t.ID) ||
			b.Authorize.quietly(r, kmsg.ACLOperationDescribeTokens, kmsg.ACLResourceTypeUser, t.Owner) {
			resp.TokenDetails = append(resp.TokenDetails, describeToken(t, secret))
		}
	}
	respond(r, resp)
	return nil
}

func describeToken(t *metadata.DelegationToken, secret string) kmsg.DescribeDelegationTokenResponseTokenDetail {
	d := kmsg.DescribeDelegationTokenResponseTokenDetail{
		TokenID: t.ID, HMAC: sasl.TokenHMAC(secret, t.ID), IssueTimestamp: t.Issued, ExpiryTimestamp: t.Expiration, MaxTimestamp: t.MaxTime,
	}
	d.PrincipalType, d.PrincipalName, _ = strings.Cut(t.Owner, ":")
	d.TokenRequesterPrincipalType, d.TokenRequesterPrincipalName, _ = strings.Cut(t.Requester, ":")
	for _, p := range t.Renewers {
		kind, name, _ := strings.Cut(p, ":")
		d.Renewers = append(d.Renewers, kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{PrincipalType: kind, PrincipalName: name})
	}
	return d
}
