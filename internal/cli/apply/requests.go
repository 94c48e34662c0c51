package apply

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha512"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/kerr"
	"github.com/highwater/highwater/internal/maintenance/manifest"
)

// sender turns steps into requests.
type sender struct {
	admin     *client.Admin
	files     *manifest.Files
	cluster   *manifest.Cluster
	passwords map[string]string // by user
	// validateOnly makes it ask whether steps would be accepted, and skip those that have no such
	// request.
	validateOnly bool
}

// answer is what the controller has said about a topic, a user or an ACL.
type answer struct {
	step    manifest.Step
	code    int16
	message *string
}

// send takes the steps of one stage. It returns an error for each that has failed.
func (s sender) send(stage []manifest.Step) (failures []error) {
	for _, batch := range s.batches(stage) {
		answers, err := s.sendBatch(batch)
		if err != nil {
			return append(failures, fmt.Errorf("%s: %w", batch[0].Action, err))
		}
		for _, a := range answers {
			if err := codeError(a.code, a.message); err != nil && !s.isDone(a) {
				failures = append(failures, s.describe(a.step, err))
			}
		}
	}
	return failures
}

// recordsPerRequest is half of what a controller writes for one request.
const recordsPerRequest = 5000

func (s sender) batches(stage []manifest.Step) (batches [][]manifest.Step) {
	records := recordsPerRequest
	for _, step := range stage {
		n := 5 + len(step.Changes) // so that a request has at most 1,000 steps
		switch step.Action {
		case manifest.CreateTopic:
			partitions := s.files.Topics[step.Topic].Partitions
			if partitions == 0 {
				partitions = 100 // more than any usual num.partitions
			}
			n += partitions
		case manifest.AddPartitions:
			n += step.To - step.From
		}
		if records+n > recordsPerRequest {
			batches, records = append(batches, nil), 0
		}
		batches[len(batches)-1], records = append(batches[len(batches)-1], step), records+n
	}
	return batches
}

// isDone reports whether an error may only mean that a repeated request had arrived before. The
// last comparison with the files finds out.
func (s sender) isDone(a answer) bool {
	switch a.step.Action {
	case manifest.CreateTopic:
		return a.code == kerr.TopicAlreadyExists.Code
	case manifest.DeleteTopic:
		return a.code == kerr.UnknownTopicID.Code || a.code == kerr.UnknownTopicOrPartition.Code
	case manifest.RemoveCredential:
		return a.code == kerr.ResourceNotFound.Code
	}
	return false
}

func (s sender) describe(step manifest.Step, err error) error {
	at := step.At
	if t := s.files.Topics[step.Topic]; t != nil {
		at = t.PlaceOf(err.Error())
	}
	right := map[manifest.Action]string{
		manifest.CreateTopic: "Create on the topic", manifest.DeleteTopic: "Delete on the topic", manifest.AddPartitions: "Alter on the topic",
		manifest.ChangeConfigs: "AlterConfigs on the topic", manifest.ChangeQuotas: "AlterConfigs on the cluster",
	}[step.Action]
	if right == "" {
		right = "Alter on the cluster"
	}
	err = fmt.Errorf("%s: %w", subject(step), needs(right, err))
	if at.File == "" {
		return err
	}
	return at.Errorf("%w", err)
}

func (s sender) sendBatch(steps []manifest.Step) ([]answer, error) {
	switch steps[0].Action {
	case manifest.CreateTopic:
		return s.createTopics(steps)
	case manifest.ChangeConfigs:
		return s.changeConfigs(steps)
	case manifest.AddPartitions:
		return s.addPartitions(steps)
	case manifest.ChangeQuotas:
		return s.changeQuotas(steps)
	}
	if s.validateOnly {
		return nil, nil
	}
	switch steps[0].Action {
	case manifest.DeleteTopic:
		return s.deleteTopics(steps)
	case manifest.AddACL:
		return s.addACLs(steps)
	case manifest.RemoveACL:
		return s.removeACLs(steps)
	}
	return s.changeCredentials(steps)
}

func call[R kmsg.Response](s sender, req kmsg.Request) (R, error) {
	r, err := s.admin.Controller(kmsg.NameForKey(req.Key()), req)
	resp, _ := r.(R)
	return resp, err
}

// byName matches the results of a response to the steps. A step without a result has failed.
func byName[T any](steps []manifest.Step, results []T, read func(T) (name string, code int16, message *string)) (answers []answer) {
	found := map[string]answer{}
	for _, r := range results {
		name, code, message := read(r)
		found[name] = answer{code: code, message: message}
	}
	for _, step := range steps {
		a, answered := found[step.Topic+step.User]
		if !answered {
			a = answer{code: kerr.UnknownServerError.Code, message: new("the response leaves it out")}
		}
		a.step = step
		answers = append(answers, a)
	}
	return answers
}

// inOrder is byName for results without names.
func inOrder[T any](steps []manifest.Step, results []T, read func(T) (code int16, message *string)) (answers []answer, _ error) {
	if len(results) != len(steps) {
		return nil, errors.New("the response doesn't match the request")
	}
	for i, r := range results {
		code, message := read(r)
		answers = append(answers, answer{steps[i], code, message})
	}
	return answers, nil
}

func (s sender) createTopics(steps []manifest.Step) ([]answer, error) {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis, req.ValidateOnly = s.admin.RequestTimeoutMillis(), s.validateOnly
	for _, step := range steps {
		want := s.files.Topics[step.Topic]
		t := kmsg.CreateTopicsRequestTopic{Topic: step.Topic, NumPartitions: int32(orDefault(want.Partitions)), ReplicationFactor: int16(orDefault(want.Replicas))}
		for _, c := range step.Changes {
			t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: c.Key, Value: c.To})
		}
		req.Topics = append(req.Topics, t)
	}
	resp, err := call[*kmsg.CreateTopicsResponse](s, req)
	if err != nil {
		return nil, err
	}
	return byName(steps, resp.Topics, func(t kmsg.CreateTopicsResponseTopic) (string, int16, *string) {
		return t.Topic, t.ErrorCode, t.ErrorMessage
	}), nil
}

func orDefault(n int) int {
	if n == 0 {
		return -1
	}
	return n
}

func (s sender) changeConfigs(steps []manifest.Step) ([]answer, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = s.validateOnly
	for _, step := range steps {
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: step.Topic}
		for _, c := range step.Changes {
			change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.Key, Value: c.To}
			if c.To == nil {
				change.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			r.Configs = append(r.Configs, change)
		}
		req.Resources = append(req.Resources, r)
	}
	resp, err := call[*kmsg.IncrementalAlterConfigsResponse](s, req)
	if err != nil {
		return nil, err
	}
	return byName(steps, resp.Resources, func(r kmsg.IncrementalAlterConfigsResponseResource) (string, int16, *string) {
		return r.ResourceName, r.ErrorCode, r.ErrorMessage
	}), nil
}

func (s sender) addPartitions(steps []manifest.Step) ([]answer, error) {
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.TimeoutMillis, req.ValidateOnly = s.admin.RequestTimeoutMillis(), s.validateOnly
	for _, step := range steps {
		req.Topics = append(req.Topics, kmsg.CreatePartitionsRequestTopic{Topic: step.Topic, Count: int32(step.To)})
	}
	resp, err := call[*kmsg.CreatePartitionsResponse](s, req)
	if err != nil {
		return nil, err
	}
	return byName(steps, resp.Topics, func(t kmsg.CreatePartitionsResponseTopic) (string, int16, *string) {
		return t.Topic, t.ErrorCode, t.ErrorMessage
	}), nil
}

// deleteTopics names topics by their ids, so that it spares one that was created again meanwhile.
func (s sender) deleteTopics(steps []manifest.Step) ([]answer, error) {
	req, names := kmsg.NewPtrDeleteTopicsRequest(), map[kafka.TopicID]string{}
	req.TimeoutMillis = s.admin.RequestTimeoutMillis()
	for _, step := range steps {
		id := s.cluster.Topics[step.Topic].ID
		t := kmsg.DeleteTopicsRequestTopic{TopicID: id}
		if id == (kafka.TopicID{}) {
			t.Topic = &step.Topic
		} else {
			names[id] = step.Topic
		}
		req.Topics, req.TopicNames = append(req.Topics, t), append(req.TopicNames, step.Topic) // for versions up to 5
	}
	resp, err := call[*kmsg.DeleteTopicsResponse](s, req)
	if err != nil {
		return nil, err
	}
	return byName(steps, resp.Topics, func(t kmsg.DeleteTopicsResponseTopic) (string, int16, *string) {
		name, hasID := names[t.TopicID]
		if !hasID && t.Topic != nil {
			name = *t.Topic
		}
		return name, t.ErrorCode, t.ErrorMessage
	}), nil
}

func creation(step manifest.Step) kmsg.CreateACLsRequestCreation {
	a := step.ACL
	c := kmsg.CreateACLsRequestCreation{ResourceType: a.Type, ResourceName: a.Name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:" + step.User, Host: a.Host, Operation: a.Operation, PermissionType: kmsg.ACLPermissionTypeAllow}
	if a.Prefix {
		c.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	if a.Deny {
		c.PermissionType = kmsg.ACLPermissionTypeDeny
	}
	return c
}

func (s sender) addACLs(steps []manifest.Step) ([]answer, error) {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, step := range steps {
		req.Creations = append(req.Creations, creation(step))
	}
	resp, err := call[*kmsg.CreateACLsResponse](s, req)
	if err != nil {
		return nil, err
	}
	return inOrder(steps, resp.Results, func(r kmsg.CreateACLsResponseResult) (int16, *string) { return r.ErrorCode, r.ErrorMessage })
}

func (s sender) removeACLs(steps []manifest.Step) ([]answer, error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, step := range steps {
		c := creation(step)
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{ResourceType: c.ResourceType, ResourceName: &c.ResourceName,
			ResourcePatternType: c.ResourcePatternType, Principal: &c.Principal, Host: &c.Host, Operation: c.Operation, PermissionType: c.PermissionType})
	}
	resp, err := call[*kmsg.DeleteACLsResponse](s, req)
	if err != nil {
		return nil, err
	}
	return inOrder(steps, resp.Results, func(r kmsg.DeleteACLsResponseResult) (int16, *string) {
		for _, a := range r.MatchingACLs {
			if a.ErrorCode != 0 {
				return a.ErrorCode, a.ErrorMessage
			}
		}
		return r.ErrorCode, r.ErrorMessage
	})
}

func (s sender) changeQuotas(steps []manifest.Step) ([]answer, error) {
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.ValidateOnly = s.validateOnly
	for _, step := range steps {
		e := kmsg.AlterClientQuotasRequestEntry{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &step.User}}}
		for _, c := range step.Changes {
			e.Ops = append(e.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: c.Key, Remove: c.To == nil})
			if c.To != nil {
				e.Ops[len(e.Ops)-1].Value, _ = strconv.ParseFloat(*c.To, 64) // the plan has printed it
			}
		}
		req.Entries = append(req.Entries, e)
	}
	resp, err := call[*kmsg.AlterClientQuotasResponse](s, req)
	if err != nil {
		return nil, err
	}
	return byName(steps, resp.Entries, func(e kmsg.AlterClientQuotasResponseEntry) (user string, _ int16, _ *string) {
		if len(e.Entity) == 1 && e.Entity[0].Name != nil {
			user = *e.Entity[0].Name
		}
		return user, e.ErrorCode, e.ErrorMessage
	}), nil
}

// iterations is the default of Kafka's tools, and what Strimzi uses.
const iterations = 4096

// changeCredentials sends a request for each mechanism, because one may name a user only once.
func (s sender) changeCredentials(steps []manifest.Step) (answers []answer, _ error) {
	for number, mechanism := range mechanisms() {
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		var sent []manifest.Step
		for _, step := range steps {
			if step.Mechanism != mechanism {
				continue
			}
			sent = append(sent, step)
			if step.Action == manifest.RemoveCredential {
				req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: step.User, Mechanism: number})
				continue
			}
			salt := []byte(rand.Text())
			salted, err := pbkdf2.Key(sha512.New, s.passwords[step.User], salt, iterations, sha512.Size)
			if err != nil {
				return nil, fmt.Errorf("salt a password: %w", err)
			}
			req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: step.User, Mechanism: number, Iterations: iterations, Salt: salt, SaltedPassword: salted})
		}
		if sent == nil {
			continue
		}
		resp, err := call[*kmsg.AlterUserSCRAMCredentialsResponse](s, req)
		if err != nil {
			return nil, err
		}
		answers = append(answers, byName(sent, resp.Results, func(r kmsg.AlterUserSCRAMCredentialsResponseResult) (string, int16, *string) {
			return r.User, r.ErrorCode, r.ErrorMessage
		})...)
	}
	return answers, nil
}
