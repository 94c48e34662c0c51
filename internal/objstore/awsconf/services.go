package awsconf

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sso"
	"github.com/aws/aws-sdk-go-v2/service/ssooidc"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/aws-sdk-go-v2/service/sts/types"
)

// requestTimeout and the values in retryer are guesses. Requests to S3 may be waiting.
const requestTimeout = 5 * time.Second

func retryer() aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) { o.MaxAttempts, o.MaxBackoff = 3, 200*time.Millisecond })
}

// localClient is for a service on this machine, which no proxy can reach.
func localClient(roots *x509.CertPool) *http.Client {
	return newClient(roots, nil)
}

func remoteClient(roots *x509.CertPool) *http.Client {
	return newClient(roots, http.ProxyFromEnvironment)
}

func newClient(roots *x509.CertPool, proxy func(*http.Request) (*url.URL, error)) *http.Client {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: proxy, TLSClientConfig: &tls.Config{RootCAs: roots}}
	return &http.Client{Transport: transport, Timeout: requestTimeout}
}

// retrieve survives the answers on which the library panics, such as a container's "null".
func retrieve(ctx context.Context, p aws.CredentialsProvider) (_ Key, err error) {
	defer func() {
		if recover() != nil {
			err = errors.New("the answer is incomplete")
		}
	}()
	c, err := p.Retrieve(ctx)
	return Key{ID: c.AccessKeyID, Secret: c.SecretAccessKey, Token: c.SessionToken}.until(c.Expires), err
}

// role says what to ask of STS. Each field but region may be empty.
type role struct {
	arn, session, externalID string
	seconds                  int32
	region                   string
}

// with returns the role as base assumes it.
func (r role) with(base Identity) (Identity, error) {
	endpoint, err := serviceEndpoint("sts")
	return Identity{fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		key, err := base.fetch(ctx, roots)
		if err != nil {
			return Key{}, err
		}
		signer := credentials.NewStaticCredentialsProvider(key.ID, key.Secret, key.Token)
		out, err := r.client(endpoint, roots, signer).AssumeRole(ctx, &sts.AssumeRoleInput{
			RoleArn: &r.arn, RoleSessionName: r.sessionName(), ExternalId: optional(r.externalID), DurationSeconds: optional(r.seconds),
		})
		if err != nil {
			return Key{}, err
		}
		return keyOf(out.Credentials), nil
	}}, err
}

// withToken returns the role as the web identity in a file assumes it.
func (r role) withToken(file string) (Identity, error) {
	token, err := readToken(file)
	if err != nil {
		return Identity{}, fmt.Errorf("read the web identity's token: %w", err)
	}
	endpoint, err := serviceEndpoint("sts")
	return Identity{fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		out, err := r.client(endpoint, roots, nil).AssumeRoleWithWebIdentity(ctx, &sts.AssumeRoleWithWebIdentityInput{
			RoleArn: &r.arn, RoleSessionName: r.sessionName(), WebIdentityToken: &token, DurationSeconds: optional(r.seconds),
		})
		if err != nil && endpoint.URL != "" {
			return Key{}, fmt.Errorf("ask the server in %s: %w", endpoint.Origin, err)
		} else if err != nil {
			return Key{}, err
		}
		return keyOf(out.Credentials), nil
	}}, err
}

func (r role) client(e Endpoint, roots *x509.CertPool, signer aws.CredentialsProvider) *sts.Client {
	return sts.New(sts.Options{Region: r.region, BaseEndpoint: optional(e.URL), Credentials: signer, HTTPClient: remoteClient(roots), Retryer: retryer()})
}

func (r role) sessionName() *string {
	return new(cmp.Or(r.session, fmt.Sprint("highwater-", time.Now().Unix())))
}

// keyOf exists because the library's providers panic if an answer lacks a field.
func keyOf(c *types.Credentials) Key {
	c = cmp.Or(c, &types.Credentials{})
	key := Key{ID: aws.ToString(c.AccessKeyId), Secret: aws.ToString(c.SecretAccessKey), Token: aws.ToString(c.SessionToken)}
	return key.until(aws.ToTime(c.Expiration))
}

func optional[T comparable](v T) *T {
	if v == *new(T) {
		return nil
	}
	return &v
}

func readToken(file string) (string, error) {
	data, err := os.ReadFile(file)
	token := strings.TrimSpace(string(data))
	if err == nil && token == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return token, err
}

// fromSSO uses the login that `aws sso login` has left in the user's home.
func (f *files) fromSSO(p section) (Identity, error) {
	sessionName, login := p["sso_session"], p
	if sessionName != "" {
		login = f.sections["sso-session "+sessionName]
		if login == nil {
			return Identity{}, fmt.Errorf("the config file has no [sso-session %s]", sessionName)
		}
	}
	account, roleName, region, start := p["sso_account_id"], p["sso_role_name"], cmp.Or(login["sso_region"], p["sso_region"]), login["sso_start_url"]
	if slices.Contains([]string{account, roleName, region, cmp.Or(sessionName, start)}, "") {
		return Identity{}, errors.New("SSO needs sso_account_id, sso_role_name, sso_region and sso_start_url")
	}
	cache, err := ssocreds.StandardCachedTokenFilepath(cmp.Or(sessionName, start))
	if err == nil {
		_, err = os.Stat(cache)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("no SSO login; run aws sso login as this user: %w", err)
	}
	portal, portalErr := serviceEndpoint("sso")
	oidc, oidcErr := serviceEndpoint("sso_oidc")
	return Identity{fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		client := sso.New(sso.Options{Region: region, BaseEndpoint: optional(portal.URL), HTTPClient: remoteClient(roots), Retryer: retryer()})
		renewer := ssooidc.New(ssooidc.Options{Region: region, BaseEndpoint: optional(oidc.URL), HTTPClient: remoteClient(roots), Retryer: retryer()})
		key, err := retrieve(ctx, ssocreds.New(client, account, roleName, start, func(o *ssocreds.Options) {
			o.SSOTokenProvider = ssocreds.NewSSOTokenProvider(renewer, cache)
		}))
		if err != nil {
			return Key{}, fmt.Errorf("%w; if the login has expired, run aws sso login", err)
		}
		return key, nil
	}}, cmp.Or(portalErr, oidcErr)
}

// fromContainer asks the agent of ECS, or of EKS Pod Identity.
func fromContainer() (Identity, error) {
	address := value("AWS_CONTAINER_CREDENTIALS_FULL_URI")
	if path := value("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"); path != "" {
		address = cmp.Or(value("AWS_CONTAINER_SERVICE_ENDPOINT"), "http://"+agentAddresses[0]) + path
	}
	if address == "" {
		return Identity{}, errAbsent
	}
	token, file := value("AWS_CONTAINER_AUTHORIZATION_TOKEN"), value("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")
	var err error
	if file != "" {
		if token, err = readToken(file); err != nil {
			return Identity{}, fmt.Errorf("read AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: %w", err)
		}
	}
	return Identity{Origin: "the container's role", fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		if !isPrivate(ctx, address) {
			return Key{}, errors.New("AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, or name this machine or the agent of ECS or EKS")
		}
		return retrieve(ctx, endpointcreds.New(address, func(o *endpointcreds.Options) {
			o.HTTPClient, o.Retryer, o.AuthorizationToken = localClient(roots), retryer(), token
		}))
	}}, nil
}

// agentAddresses has that of ECS, and then those of EKS.
var agentAddresses = []string{"169.254.170.2", "169.254.170.23", "fd00:ec2::23"}

// isPrivate reports whether the keys from a URL stay unseen by the network.
func isPrivate(ctx context.Context, address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.Scheme == "https" {
		return err == nil
	}
	ips, err := net.DefaultResolver.LookupIP(ctx, "ip", u.Hostname())
	return err == nil && !slices.ContainsFunc(ips, func(ip net.IP) bool {
		return !ip.IsLoopback() && !slices.Contains(agentAddresses, ip.String())
	})
}

func fromInstance() (Identity, error) {
	if disabled, from := setting("AWS_EC2_METADATA_DISABLED"); isTrue(disabled) {
		return Identity{}, fmt.Errorf("%w, because %s is true", errAbsent, from)
	}
	options := imds.Options{
		ClientEnableState: imds.ClientEnabled, Endpoint: value("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
		Retryer: retryer(), DisableDefaultTimeout: true, DisableDefaultMaxBackoff: true,
	}
	if mode, from := setting("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"); options.EndpointMode.SetFromString(mode) != nil {
		return Identity{}, fmt.Errorf("%s must be IPv4 or IPv6", from)
	}
	return Identity{Origin: "the instance's role", fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		service := imds.New(options, func(o *imds.Options) { o.HTTPClient = metadataClient{localClient(roots)} })
		key, err := retrieve(ctx, ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = service }))
		if err != nil {
			return Key{}, fmt.Errorf("%w: %w", ErrOutage, err)
		}
		key.Lasting = true
		return key, nil
	}}, nil
}

// metadataClient soon gives up on a token, and the library then asks without one. The answer with
// the token doesn't reach a container if the instance allows only one hop.
type metadataClient struct{ client *http.Client }

func (m metadataClient) Do(r *http.Request) (*http.Response, error) {
	client := *m.client
	if r.Method == http.MethodPut {
		client.Timeout = time.Second
	}
	return client.Do(r)
}
