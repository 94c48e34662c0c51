package apply

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/client/describe"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/maintenance/manifest"
	"github.com/highwater/highwater/internal/metadata"
)

// state is one reading of a cluster.
type state struct {
	manifest.Cluster
	leaders map[kafka.TopicPartition]kafka.BrokerID

	admin  *client.Admin
	reader *describe.Reader
}

// readCluster reads the wanted topics, and the users if they are needed.
func readCluster(a *client.Admin, wanted func(topic string) bool, withUsers bool) (*state, error) {
	s := &state{admin: a, leaders: map[kafka.TopicPartition]kafka.BrokerID{}}
	s.Topics = map[string]*manifest.LiveTopic{}
	s.reader = &describe.Reader{Send: func(_ string, req kmsg.Request, _ time.Duration) (kmsg.Response, error) {
		return a.Any(kmsg.NameForKey(req.Key()), req)
	}}
	if err := s.readTopics(wanted); err != nil {
		return nil, err
	}
	if withUsers {
		if err := s.readUsers(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// codeError returns the error of a code, or nil.
func codeError(code int16, message *string) error {
	return client.ErrorOf(client.CodeError(code, message))
}

func (s *state) readTopics(wanted func(string) bool) error {
	// A move that ends in between then still counts with its target. In the other order, it would
	// count with its old and its new replicas.
	moves, err := s.admin.ListReassignments(nil)
	if err != nil && !client.Denied(err) {
		return fmt.Errorf("list the moves: %w", err)
	}
	s.Moves = err != nil || len(moves) > 0
	all, err := s.admin.AllTopics()
	if err != nil {
		return fmt.Errorf("list the topics: %w", err)
	}
	for _, b := range all.Brokers {
		s.Brokers = append(s.Brokers, b.NodeID)
	}
	var resources []metadata.Resource
	for _, t := range all.Topics {
		name := describe.Text(t.Topic)
		s.Visible = append(s.Visible, name)
		if !wanted(name) {
			continue
		}
		if err := codeError(t.ErrorCode, nil); err != nil {
			return fmt.Errorf("describe topic %s: %w", name, err)
		}
		live := &manifest.LiveTopic{ID: t.TopicID, Config: map[string]string{}, InForce: map[string]string{}}
		for _, p := range t.Partitions {
			key, n := kafka.TopicPartition{Topic: name, Partition: p.Partition}, len(p.Replicas)
			if m, moving := moves[key]; moving {
				live.Moving, n = true, len(m.Replicas)-len(m.Removing)
			}
			live.Replicas, s.leaders[key] = append(live.Replicas, n), kafka.BrokerID(p.Leader)
		}
		s.Topics[name], resources = live, append(resources, metadata.Resource{Type: metadata.ResourceTopic, Name: name})
	}
	var failed []error
	s.reader.Configs(resources, func(x *kmsg.DescribeConfigsResponseResource) {
		if err := codeError(x.ErrorCode, x.ErrorMessage); err != nil {
			failed = append(failed, fmt.Errorf("read the configs of topic %s: %w", x.ResourceName, needs("DescribeConfigs on the topic", err)))
		} else if t := s.Topics[x.ResourceName]; t != nil {
			for _, c := range x.Configs {
				if c.Value == nil {
					continue
				}
				t.InForce[c.Name] = *c.Value
				if describe.IsOverride(x, c.Source) {
					t.Config[c.Name] = *c.Value
				}
			}
		}
	})
	return cmp.Or(s.reader.Err, firstErrors(failed))
}

// checkAbsent fails for a listed topic that may exist, although the list of all topics lacks it.
func (s *state) checkAbsent(listed []string) error {
	absent := slices.DeleteFunc(listed, func(name string) bool { return s.Topics[name] != nil })
	if len(absent) == 0 {
		return nil
	}
	resp, err := s.admin.Metadata("metadata", client.LookUpTopics(absent...))
	if err != nil {
		return fmt.Errorf("look for the topics: %w", err)
	}
	var hidden []error
	for _, t := range resp.Topics {
		if err := codeError(t.ErrorCode, nil); client.Denied(err) {
			hidden = append(hidden, fmt.Errorf("describe topic %s: %w", describe.Text(t.Topic), needs("Describe on the topic", err)))
		}
	}
	return firstErrors(hidden)
}

// needs adds the missing right to a refusal.
func needs(right string, err error) error {
	if client.Denied(err) {
		return fmt.Errorf("%w (the login needs %s)", err, right)
	}
	return err
}

func (s *state) readUsers() error {
	acls, err := s.reader.ACLs()
	s.NoAuthorizer = errors.Is(err, kerr.SecurityDisabled)
	if err != nil && !s.NoAuthorizer {
		return fmt.Errorf("list the ACLs: %w", clusterview.NeedsACL("Describe", codeError(kerr.Code(err), nil)))
	}
	for _, a := range acls {
		s.AddACL(a.Principal, manifest.ACL{Type: kmsg.ACLResourceType(a.ResourceType), Name: a.ResourceName, Host: a.Host, Operation: kmsg.ACLOperation(a.Operation),
			Prefix: kmsg.ACLResourcePatternType(a.PatternType) == kmsg.ACLResourcePatternTypePrefixed, Deny: kmsg.ACLPermissionType(a.Permission) == kmsg.ACLPermissionTypeDeny})
	}
	var catalog describe.Catalog
	if err := s.reader.AddQuotas(&catalog); err != nil {
		return fmt.Errorf("list the quotas: %w", clusterview.NeedsACL("DescribeConfigs", codeError(kerr.Code(err), nil)))
	}
	for _, q := range catalog.Quotas {
		s.addQuota(q)
	}
	credentials := describe.Call[*kmsg.DescribeUserSCRAMCredentialsResponse](s.reader, kmsg.NewPtrDescribeUserSCRAMCredentialsRequest())
	if err := codeError(credentials.ErrorCode, credentials.ErrorMessage); err != nil {
		return fmt.Errorf("list the users: %w", clusterview.NeedsACL("Describe", err))
	}
	for _, u := range credentials.Results {
		if err := codeError(u.ErrorCode, u.ErrorMessage); err != nil {
			return fmt.Errorf("describe user %s: %w", u.User, err)
		}
		for _, c := range u.CredentialInfos {
			live := s.User(u.User)
			live.Mechanisms = append(live.Mechanisms, cmp.Or(mechanisms()[c.Mechanism], "mechanism "+strconv.Itoa(int(c.Mechanism))))
		}
	}
	return s.reader.Err
}

// mechanisms returns SCRAM's mechanisms by their numbers in requests.
func mechanisms() map[int8]string { return map[int8]string{1: manifest.Scram256, 2: manifest.Scram512} }

func (s *state) addQuota(q metadata.ClientQuota) {
	if len(q.Entity) == 1 && q.Entity[0].Type == "user" && q.Entity[0].Name != nil {
		for _, v := range q.Values {
			s.User(*q.Entity[0].Name).Quotas[v.Key] = v.Value
		}
		return
	}
	var parts []string
	for _, e := range q.Entity {
		parts = append(parts, e.Type+" "+*cmp.Or(e.Name, new("<default>")))
	}
	slices.Sort(parts)
	if text := "the quotas of " + strings.Join(parts, " and "); !slices.Contains(s.Others, text) {
		s.Others = append(s.Others, text)
	}
}

// readBrokers adds the defaults of topics, and what the brokers say about logins. A login that may
// only change its topics can do without them.
func (s *state) readBrokers() error {
	answers, err := s.admin.Brokers("describeConfigs", s.Brokers, func(id int32) kmsg.Request {
		return &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(id)}}}
	}, nil)
	if err != nil {
		return fmt.Errorf("read the brokers' configs: %w", err)
	}
	var all []map[string]string
	for _, answer := range answers {
		for _, x := range answer.(*kmsg.DescribeConfigsResponse).Resources {
			if err := codeError(x.ErrorCode, x.ErrorMessage); client.Denied(err) {
				return nil
			} else if err != nil {
				return fmt.Errorf("read the configs of broker %s: %w", x.ResourceName, err)
			}
			configs := map[string]string{}
			for _, c := range x.Configs {
				s.Logins.MayAllowEveryone = s.Logins.MayAllowEveryone || c.Name == describe.EveryoneKey
				if c.Value != nil {
					configs[c.Name] = *c.Value
				}
			}
			s.Logins.NodeMechanisms = append(s.Logins.NodeMechanisms, configs["sasl.mechanism.inter.broker.protocol"], configs["sasl.mechanism.controller.protocol"])
			all = append(all, configs)
		}
	}
	s.Defaults = map[string]string{}
	for _, k := range config.TopicTable.Keys {
		if len(all) > 0 && !slices.ContainsFunc(all, func(configs map[string]string) bool { return k.Inherited(configs) != k.Inherited(all[0]) }) {
			s.Defaults[k.Name] = k.Inherited(all[0])
		}
	}
	return nil
}

// whoAmI returns the user as which the brokers know this client, or "".
//
// The client's file doesn't tell, because brokers map certificates, tickets and tokens to names.
// Only the answer to CreateDelegationToken has the name. It has it also with an error, and no
// broker creates a token for a renewer of an unknown type.
func whoAmI(a *client.Admin) string {
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.Renewers, req.MaxLifetimeMillis = []kmsg.CreateDelegationTokenRequestRenewer{{PrincipalType: "NoTokenWanted", PrincipalName: "highwater-apply"}}, 1
	r, err := a.Any("createDelegationToken", req)
	if err != nil {
		return ""
	}
	return r.(*kmsg.CreateDelegationTokenResponse).PrincipalName
}
