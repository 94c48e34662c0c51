package kube

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/backoff"
)

// Account is a pod's service account.
type Account struct {
	Getenv func(string) string
	Dir    string
	// Pause is the first pause between attempts. Each later one is twice as long.
	Pause time.Duration
}

// OwnAccount is the account of this process. Its pauses add up to 16 s, which is a guess at the
// time that the pod's network or a restarting API server needs.
var OwnAccount = Account{Getenv: os.Getenv, Dir: AccountDir, Pause: 250 * time.Millisecond}

const attempts = 7

// Data returns the values of a Secret or a ConfigMap. An empty namespace means the pod's. It needs
// only the right to get that one object.
func (a Account) Data(kind, namespace, name string) (map[string]string, error) {
	if a.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST is not set, so this is not a pod")
	}
	if namespace == "" {
		own, err := os.ReadFile(filepath.Join(a.Dir, "namespace"))
		if err != nil {
			return nil, err
		}
		namespace = strings.TrimSpace(string(own))
	}
	c, err := New(a.Getenv, a.Dir, namespace)
	if err != nil {
		return nil, err
	}
	defer c.Close()

	var object struct{ Data map[string]string }
	for i := 0; ; i++ {
		err := c.Call(context.Background(), http.MethodGet, "/api/v1/{}/"+strings.ToLower(kind)+"s/"+name, nil, &object)
		if err == nil {
			break
		}
		if i == attempts-1 || final(err) {
			return nil, err
		}
		time.Sleep(backoff.Unlimited(a.Pause).Pause(i))
	}
	if kind == "Secret" {
		for key, text := range object.Data {
			value, err := base64.StdEncoding.DecodeString(text)
			if err != nil {
				return nil, fmt.Errorf("decode %s: %w", key, err)
			}
			object.Data[key] = string(value)
		}
	}
	return object.Data, nil
}

// final reports whether the API server has given an answer that another attempt won't change.
func final(err error) bool {
	if s, ok := errors.AsType[statusError](err); ok {
		return s.code < http.StatusInternalServerError && s.code != http.StatusTooManyRequests
	}
	return errors.Is(err, ErrNotFound)
}
