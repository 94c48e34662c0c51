package sasl

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/xdg-go/scram"
)

// The names of the SCRAM mechanisms (RFC 5802).
const (
	ScramSHA256 = "SCRAM-SHA-256"
	ScramSHA512 = "SCRAM-SHA-512"
)

// minIterations is the lowest cost of a credential that Kafka accepts.
const minIterations = 4096

// Credential is what a server stores instead of a SCRAM password.
type Credential struct {
	Salt, StoredKey, ServerKey []byte
	Iterations                 int
}

// Credentials returns the credential of a user and the identity that it proves. If token is set,
// name is the ID of a delegation token.
type Credentials func(mechanism, name string, token bool) (Credential, Identity, error)

type scramExchange struct {
	mechanism    string
	credentials  Credentials
	nonce        string
	conversation *scram.ServerConversation // nil before the first message
	identity     Identity
}

// Scram returns an exchange of a SCRAM mechanism. nonce must be random and printable.
func Scram(mechanism string, credentials Credentials, nonce string) Exchange {
	return &scramExchange{mechanism: mechanism, credentials: credentials, nonce: nonce}
}

func hashOf(mechanism string) scram.HashGeneratorFcn {
	if mechanism == ScramSHA512 {
		return scram.SHA512
	}
	return scram.SHA256
}

func (e *scramExchange) Step(_ time.Time, message []byte) ([]byte, *Identity, error) {
	if e.conversation == nil {
		reply, err := e.first(string(message))
		return []byte(reply), nil, err
	}
	// The library's errors may quote the message, so they aren't passed on.
	reply, err := e.conversation.Step(string(message))
	switch user := e.conversation.Username(); {
	case reply == scram.ErrInvalidProof:
		return nil, nil, fmt.Errorf("wrong password for %q; correct it in the client, or set a new one with kafka-configs.sh", user)
	case err != nil || !e.conversation.Valid():
		return nil, nil, fmt.Errorf("the final message of %q is malformed or has a wrong nonce; librdkafka before 2.6.1 must be upgraded", user)
	}
	return []byte(reply), &e.identity, nil
}

func (e *scramExchange) first(message string) (string, error) {
	// The extensions follow the header's two fields, the user and the nonce. The library ignores
	// them.
	fields := strings.SplitN(message, ",", 20)
	token := len(fields) > 4 && slices.ContainsFunc(fields[4:], func(f string) bool { return strings.EqualFold(f, "tokenauth=true") })
	reason := errors.New("the first message is malformed")
	server, err := hashOf(e.mechanism).NewServer(func(name string) (scram.StoredCredentials, error) {
		var c Credential
		c, e.identity, reason = e.credentials(e.mechanism, name, token)
		if reason == nil && c.Iterations < minIterations {
			reason = fmt.Errorf("the credential of %q has fewer than %d iterations; set a new one with kafka-configs.sh", name, minIterations)
		}
		return scram.StoredCredentials{KeyFactors: scram.KeyFactors{Salt: string(c.Salt), Iters: c.Iterations}, StoredKey: c.StoredKey, ServerKey: c.ServerKey}, reason
	})
	if err != nil {
		return "", err
	}
	e.conversation = server.WithNonceGenerator(func() string { return e.nonce }).NewConversation()
	reply, err := e.conversation.Step(message)
	if err != nil {
		return "", reason
	}
	if actAs := e.conversation.AuthzID(); actAs != "" && actAs != e.conversation.Username() {
		return "", &failure{public: otherAuthorizationID}
	}
	return reply, nil
}

// TokenHMAC returns the secret of a delegation token. key is delegation.token.secret.key.
func TokenHMAC(key, tokenID string) []byte {
	mac := hmac.New(sha512.New, []byte(key))
	mac.Write([]byte(tokenID))
	return mac.Sum(nil)
}

// TokenCredential returns the credential of a delegation token, whose password is its HMAC in
// base64. It takes a few milliseconds.
func TokenCredential(mechanism, key, tokenID string) (Credential, error) {
	salt := sha256.Sum256([]byte(tokenID)) // token IDs are random
	return newCredential(mechanism, base64.StdEncoding.EncodeToString(TokenHMAC(key, tokenID)), salt[:])
}

// Accepts reports whether the credential was made from this password.
func (c Credential) Accepts(mechanism, password string) bool {
	client, err := hashOf(mechanism).NewClientUnprepped("user", password, "")
	if err != nil {
		return false
	}
	stored, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(c.Salt), Iters: c.Iterations})
	return err == nil && hmac.Equal(stored.StoredKey, c.StoredKey)
}

func newCredential(mechanism, password string, salt []byte) (Credential, error) {
	client, err := hashOf(mechanism).NewClientUnprepped("user", password, "")
	if err != nil {
		return Credential{}, err
	}
	stored, err := client.GetStoredCredentialsWithError(scram.KeyFactors{Salt: string(salt), Iters: minIterations})
	return Credential{Salt: salt, StoredKey: stored.StoredKey, ServerKey: stored.ServerKey, Iterations: minIterations}, err
}
