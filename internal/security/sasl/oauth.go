package sasl

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Validator checks a bearer token and returns the identity that it proves.
type Validator interface {
	Validate(now time.Time, token string) (Identity, error)
}

type oauthExchange struct {
	validator Validator
	rejection *failure // sent as a challenge, and reported after the client's next message
}

// OAuth returns an exchange of the mechanism OAUTHBEARER (RFC 7628).
func OAuth(v Validator) Exchange { return &oauthExchange{validator: v} }

func (e *oauthExchange) Step(now time.Time, message []byte) ([]byte, *Identity, error) {
	if e.rejection != nil {
		return nil, nil, e.rejection
	}
	actAs, token, ok := parseBearer(string(message))
	if !ok {
		return nil, nil, errors.New("the first message is malformed")
	}
	id, err := e.validator.Validate(now, token)
	if err != nil {
		if !errors.As(err, &e.rejection) {
			e.rejection = &failure{`{"status":"invalid_token"}`, err}
		}
		return []byte(e.rejection.public), nil, nil
	}
	if user := strings.TrimPrefix(id.Principal, "User:"); actAs != "" && actAs != user {
		return nil, nil, &failure{public: fmt.Sprintf(
			"Authentication failed: Client requested an authorization id (%.100s) that is different from the token's principal name (%s)", actAs, user)}
	}
	return []byte{}, &id, nil
}

// parseBearer parses "n,a=user,^Aauth=Bearer token^A^A". The user is optional. Extensions are
// ignored.
func parseBearer(message string) (actAs, token string, ok bool) {
	header, pairs, _ := strings.Cut(message, ",\x01")
	actAs, named := strings.CutPrefix(header, "n,a=")
	if !named {
		actAs = ""
	}
	if (!named && header != "n,") || !strings.HasSuffix(pairs, "\x01\x01") {
		return "", "", false
	}
	for pair := range strings.SplitSeq(pairs, "\x01") {
		if value, ok := strings.CutPrefix(pair, "auth="); ok {
			scheme, token, _ := strings.Cut(value, " ")
			return actAs, strings.TrimSpace(token), strings.EqualFold(scheme, "bearer")
		}
	}
	return "", "", false
}
