package objstoretest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// policy is an IAM policy without conditions.
type policy struct {
	Version   string
	Statement []statement
}

type statement struct {
	Sid, Effect      string
	Action, Resource patterns
}

// patterns is a string or a list of strings, in which * stands for any text.
type patterns []string

// SetPolicy gives the user only the permissions in an IAM policy. It refuses a policy with elements
// that the server can't judge, such as conditions.
func (s *S3) SetPolicy(text string) error {
	decoder, p := json.NewDecoder(strings.NewReader(text)), new(policy)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(p); err != nil {
		return fmt.Errorf("read policy: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.policy = p
	return nil
}

// Deny gives the user all permissions but the named ones, such as "s3:ListBucket".
func (s *S3) Deny(actions ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := patterns{"*"}
	s.policy = &policy{Statement: []statement{{Effect: "Allow", Action: all, Resource: all}, {Effect: "Deny", Action: actions, Resource: all}}}
}

// permissions has what S3's documentation demands for each operation: an action on the bucket or
// the object, and with SSE-KMS one on the key.
var permissions = map[Operation]struct {
	action string
	kms    string
}{
	PutObject:               {"s3:PutObject", "kms:GenerateDataKey"},
	GetObject:               {"s3:GetObject", "kms:Decrypt"},
	DeleteObject:            {"s3:DeleteObject", ""},
	ListObjectsV2:           {"s3:ListBucket", ""},
	CreateMultipartUpload:   {"s3:PutObject", "kms:GenerateDataKey"},
	UploadPart:              {"s3:PutObject", "kms:Decrypt"},
	CompleteMultipartUpload: {"s3:PutObject", "kms:Decrypt"},
	AbortMultipartUpload:    {"s3:AbortMultipartUpload", ""},
	ListMultipartUploads:    {"s3:ListBucketMultipartUploads", ""},
}

// denial returns the answer to a request that the policy doesn't allow, or nil. It needs the lock.
func (s *S3) denial(r *request) *response {
	denied := failure(http.StatusForbidden, "AccessDenied", "Access Denied")
	needs, bucket := permissions[r.Operation], "arn:aws:s3:::"+s.opt.Bucket
	if !s.policy.allows(needs.action, strings.TrimSuffix(bucket+"/"+r.Key, "/")) {
		return denied
	}
	if _, exists := s.objects[r.Key]; r.Operation == GetObject && !exists {
		// Only a user who may list the bucket learns that an object doesn't exist.
		if !s.policy.allows("s3:ListBucket", bucket) {
			return denied
		}
		return nil
	}
	if key := s.opt.KMSKey; key != "" && needs.kms != "" && !s.policy.allows(needs.kms, key) {
		return failure(http.StatusForbidden, "AccessDenied", "The user is not authorized to perform: "+needs.kms+" on resource: "+key)
	}
	return nil
}

func (p *policy) allows(action, resource string) bool {
	has := func(effect string) bool {
		return slices.ContainsFunc(p.Statement, func(s statement) bool {
			return s.Effect == effect && s.Action.match(action) && s.Resource.match(resource)
		})
	}
	return p == nil || (has("Allow") && !has("Deny"))
}

func (p patterns) match(text string) bool {
	return slices.ContainsFunc(p, func(pattern string) bool {
		return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$").MatchString(text)
	})
}

func (p *patterns) UnmarshalJSON(b []byte) error {
	if b[0] == '"' {
		b = fmt.Appendf(nil, "[%s]", b)
	}
	return json.Unmarshal(b, (*[]string)(p))
}
