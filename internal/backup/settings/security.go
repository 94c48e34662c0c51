package settings

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/metadata"
)

const (
	noACLs       = "The ACLs are missing, and they may hide topics from the login. It needs Describe on the cluster."
	notAllTopics = "The login may not describe every topic. Those that it can't see are missing."
	topicsHidden = "ACLs hide these names from the login. If there are such topics, they are missing."
)

// probe is a name, or the end of a name, that no ACL mentions.
const probe = "0.highwater.backup.probe"

func (r *reading) acls() error {
	var all []metadata.ACL
	var err error = kerr.ClusterAuthorizationFailed
	if r.cluster.ClusterAuthorizedOperations != 0 { // Kafka logs each refusal as an error
		all, err = r.first.ACLs()
	}
	slices.SortFunc(all, compareACLs) // Kafka's order changes
	r.Catalog.ACLs, r.Catalog.NoACLs = all, err != nil
	switch {
	case err == nil:
		r.Access = backup.AccessByACLs
	case errors.Is(err, kerr.SecurityDisabled):
		r.Access = backup.AccessOpen
	default:
		r.Access = backup.AccessUnknown
		return r.lacks.addRefusal(err, noACLs)
	}
	return nil
}

func compareACLs(a, b metadata.ACL) int {
	return cmp.Or(
		cmp.Compare(a.ResourceType, b.ResourceType), cmp.Compare(a.ResourceName, b.ResourceName), cmp.Compare(a.PatternType, b.PatternType),
		cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission),
	)
}

// hiddenTopics finds out whether the list of topics may be incomplete. Brokers filter that list in
// silence, but they refuse a question about a name. One name for each pattern covers all cases.
func (r *reading) hiddenTopics() error {
	if r.Access == backup.AccessOpen {
		return nil
	}
	if len(r.refusedTopics([]string{probe})) > 0 {
		r.lacks.add(backup.Denied, notAllTopics)
		return nil
	}
	patterns := map[string]string{} // by the name that stands for each
	for _, a := range r.Catalog.ACLs {
		switch {
		case a.ResourceType != int8(kmsg.ACLResourceTypeTopic):
		case a.PatternType == int8(kmsg.ACLResourcePatternTypePrefixed):
			patterns[a.ResourceName+probe] = a.ResourceName + "*"
		case a.ResourceName != "*":
			patterns[a.ResourceName] = a.ResourceName
		}
	}
	for _, t := range r.Catalog.Topics {
		delete(patterns, t.Name)
	}
	for _, name := range r.refusedTopics(slices.Sorted(maps.Keys(patterns))) {
		r.lacks.add(backup.Denied, topicsHidden, patterns[name])
	}
	return nil
}

func (r *reading) refusedTopics(names []string) (refused []string) {
	const perRequest = 500 // a guess
	for some := range slices.Chunk(names, perRequest) {
		req := &kmsg.MetadataRequest{AllowAutoTopicCreation: false}
		for _, name := range some {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		for _, t := range describe.Call[*kmsg.MetadataResponse](r.first, req).Topics {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code {
				refused = append(refused, describe.Text(t.Topic))
			}
		}
	}
	return sorted(refused)
}

// users keeps the SCRAM credentials, or else names their users.
func (r *reading) users() error {
	switch {
	case r.highwater != nil && r.withSecrets:
		r.Catalog.Kafka, r.Catalog.Users = false, r.highwater.Users
	case r.highwater != nil:
		for _, u := range r.highwater.Users {
			r.Secrets = append(r.Secrets, "SCRAM user "+u.User)
		}
	case r.supports(kmsg.DescribeUserSCRAMCredentials):
		// A null list means all users too, but Kafka never answers if it has to refuse that.
		all := &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{}}
		resp := describe.Call[*kmsg.DescribeUserSCRAMCredentialsResponse](r.first, all)
		if resp.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
			r.Secrets = append(r.Secrets, "any SCRAM users (the login may not list them)")
			return nil
		}
		for _, u := range resp.Results {
			r.Secrets = append(r.Secrets, "SCRAM user "+u.User)
		}
		return kerr.ForCode(resp.ErrorCode)
	}
	return nil
}

func enablesTokens(e kmsg.DescribeConfigsResponseResourceConfig) bool {
	isKey := e.Name == "delegation.token.secret.key" || e.Name == "delegation.token.master.key"
	return isKey && e.Source != kmsg.ConfigSourceDefaultConfig
}

// tokens names the owners of delegation tokens. A broker shows only the tokens that the login may
// describe, and none on a listener without logins.
func (r *reading) tokens() error {
	if !r.supports(kmsg.DescribeDelegationToken) {
		return nil
	}
	resp := describe.Call[*kmsg.DescribeDelegationTokenResponse](r.first, new(kmsg.DescribeDelegationTokenRequest))
	for _, t := range resp.TokenDetails {
		r.Secrets = append(r.Secrets, "delegation tokens of "+t.PrincipalType+":"+t.PrincipalName)
	}
	if r.hasTokens || resp.ErrorCode == 0 {
		r.Secrets = append(r.Secrets, "any delegation tokens that the login may not list")
	}
	return nil
}
