package node

import (
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/security/sasl"
)

// credentials finds SCRAM users and delegation tokens in the node's newest metadata.
type credentials struct {
	*shared

	mu sync.Mutex
	// derived caches the credentials of tokens, which are expensive to compute. The key is the
	// mechanism and the token's ID. It is guarded by mu.
	derived map[[2]string]sasl.Credential
}

// maxDerived limits the cache of token credentials. A full cache is emptied.
const maxDerived = 10_000

// find implements sasl.Credentials.
func (c *credentials) find(mechanism, name string, token bool) (sasl.Credential, sasl.Identity, error) {
	if token {
		return c.findToken(mechanism, name)
	}
	m := metadata.ScramSHA256
	if mechanism == sasl.ScramSHA512 {
		m = metadata.ScramSHA512
	}
	u := c.Image().Scram(m, name)
	if u == nil && c.Image().MetadataVersion() == 0 {
		return sasl.Credential{}, sasl.Identity{}, fmt.Errorf("user %.100q can't log in, because this node has no metadata yet. "+
			"Controllers can't use SCRAM with each other: set sasl.mechanism.controller.protocol to another mechanism, such as PLAIN", name)
	}
	if u == nil {
		return sasl.Credential{}, sasl.Identity{}, fmt.Errorf("user %.100q has no credential for this mechanism; add one with kafka-configs.sh --entity-type users", name)
	}
	return sasl.Credential{Salt: u.Salt, StoredKey: u.StoredKey, ServerKey: u.ServerKey, Iterations: int(u.Iterations)}, sasl.Identity{Principal: "User:" + name}, nil
}

func (c *credentials) findToken(mechanism, id string) (cred sasl.Credential, who sasl.Identity, err error) {
	secret, t := c.static.DelegationTokenSecretKey(), c.Image().DelegationToken(id)
	switch {
	case secret == "":
		return cred, who, errors.New("delegation tokens are disabled; set delegation.token.secret.key")
	case t == nil:
		return cred, who, fmt.Errorf("the delegation token %.100q is unknown or has expired; create a new one", id)
	}
	who = sasl.Identity{Principal: t.Owner, Token: true, Expires: time.UnixMilli(t.Expiration)}
	c.mu.Lock()
	defer c.mu.Unlock()
	key := [2]string{mechanism, id}
	cred, ok := c.derived[key]
	if ok {
		return cred, who, nil
	}
	if cred, err = sasl.TokenCredential(mechanism, secret, id); err != nil {
		return cred, who, err
	}
	image := c.Image()
	maps.DeleteFunc(c.derived, func(k [2]string, _ sasl.Credential) bool { return image.DelegationToken(k[1]) == nil })
	if c.derived == nil || len(c.derived) >= maxDerived {
		c.derived = map[[2]string]sasl.Credential{}
	}
	c.derived[key] = cred
	return cred, who, nil
}
