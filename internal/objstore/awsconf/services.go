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
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/ssocreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/sso"
	"github.com/aws/aws-sdk-go-v2/service/ssooidc"
	"github.com/aws/aws-sdk-go-v2/service/sts"
)

// requestTimeout and the values in retryer are guesses. Requests to S3 may be waiting.
const requestTimeout = 5 * time.Second

func retryer() aws.Retryer {
	return retry.NewStandard(func(o *retry.StandardOptions) { o.MaxAttempts, o.MaxBackoff = 3, 200*time.Millisecond })
}

// client ends requests with ctx, which the library's cache doesn't pass on.
type client struct {
	ctx   context.Context
	roots *x509.CertPool
	proxy func(*http.Request) (*url.URL, error) // nil for a service on this machine
}

func (c client) Do(r *http.Request) (*http.Response, error) {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: c.proxy, TLSClientConfig: &tls.Config{RootCAs: c.roots}}
	client := http.Client{Transport: transport, Timeout: requestTimeout}
	// The metadata service's token doesn't reach a container if the instance allows only one hop.
	// The library then asks without one.
	if r.Method == http.MethodPut {
		client.Timeout = time.Second
	}
	return client.Do(r.WithContext(c.ctx))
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

// libraryOptions gives the library its clients for STS and SSO. Its own would know neither Java's
// options nor the node's authorities. A chain of roles begins with the credentials of first.
func libraryOptions(region string, first *awsconfig.SharedConfig) (func(context.Context, *x509.CertPool) awsconfig.LoadOptions, error) {
	urls := map[string]*string{} // none for AWS's own server
	for service, needed := range map[string]bool{"sts": true, "sso": usesSSO(first), "sso_oidc": usesSSO(first)} {
		if !needed {
			continue
		} else if e, err := serviceEndpoint(service); err != nil {
			return nil, err
		} else if e.URL != "" {
			urls[service] = &e.URL
		}
	}
	token, err := readToken(first.WebIdentityTokenFile)
	if err != nil {
		return nil, fmt.Errorf("read the web identity's token: %w", err)
	}
	ssoRegion := cmp.Or(first.SSOSession, &awsconfig.SSOSession{SSORegion: first.SSORegion}).SSORegion
	session := fmt.Sprint("highwater-", time.Now().Unix())
	return func(ctx context.Context, roots *x509.CertPool) (o awsconfig.LoadOptions) {
		remote := client{ctx, roots, http.ProxyFromEnvironment}
		newSTS := func(signer aws.CredentialsProvider) *sts.Client {
			return sts.New(sts.Options{Region: region, BaseEndpoint: urls["sts"], Credentials: signer, HTTPClient: remote, Retryer: retryer()})
		}
		// With AWS_DEFAULTS_MODE=auto, the library would ask the metadata service.
		o.DefaultsModeOptions.Mode, o.EC2IMDSClientEnableState = aws.DefaultsModeLegacy, imds.ClientDisabled
		o.AssumeRoleCredentialOptions = func(o *stscreds.AssumeRoleOptions) {
			if its, ok := o.Client.(*sts.Client); ok {
				o.Client, o.RoleSessionName = newSTS(its.Options().Credentials), cmp.Or(o.RoleSessionName, session)
			}
		}
		o.WebIdentityRoleCredentialOptions = func(o *stscreds.WebIdentityRoleOptions) {
			o.Client, o.RoleSessionName = newSTS(nil), cmp.Or(first.RoleSessionName, session)
			o.TokenRetriever, o.Duration = webToken(token), aws.ToDuration(first.RoleDurationSeconds)
		}
		o.SSOProviderOptions = func(o *ssocreds.Options) {
			o.Client = ssoClient{sso.New(sso.Options{Region: ssoRegion, BaseEndpoint: urls["sso"], HTTPClient: remote, Retryer: retryer()})}
		}
		o.SSOTokenProviderOptions = func(o *ssocreds.SSOTokenProviderOptions) {
			o.Client = ssooidc.New(ssooidc.Options{Region: ssoRegion, BaseEndpoint: urls["sso_oidc"], HTTPClient: remote, Retryer: retryer()})
		}
		return o
	}, nil
}

// ssoClient refuses an answer on which the library would panic in a goroutine of its own.
type ssoClient struct{ *sso.Client }

func (c ssoClient) GetRoleCredentials(ctx context.Context, in *sso.GetRoleCredentialsInput, options ...func(*sso.Options)) (*sso.GetRoleCredentialsOutput, error) {
	out, err := c.Client.GetRoleCredentials(ctx, in, options...)
	if err == nil && out.RoleCredentials == nil {
		return nil, errors.New("the answer lacks roleCredentials")
	}
	return out, err
}

// fromToken returns the role as the web identity in a file assumes it. arn may be empty.
func fromToken(file, arn, region string) (Identity, error) {
	options, err := libraryOptions(region, &awsconfig.SharedConfig{WebIdentityTokenFile: file, RoleSessionName: value("AWS_ROLE_SESSION_NAME")})
	return Identity{fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		key, err := retrieve(ctx, stscreds.NewWebIdentityRoleProvider(nil, arn, nil, options(ctx, roots).WebIdentityRoleCredentialOptions))
		if e, _ := serviceEndpoint("sts"); err != nil && e.URL != "" {
			return Key{}, fmt.Errorf("ask the server in %s: %w", e.Origin, err)
		}
		return key, err
	}}, err
}

// webToken replaces the library's reader, which would send a file's line break too.
type webToken string

func (t webToken) GetIdentityToken() ([]byte, error) { return []byte(t), nil }

// readToken returns "" for no file.
func readToken(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	data, err := os.ReadFile(file)
	token := strings.TrimSpace(string(data))
	if err == nil && token == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return token, err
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
	token, err := readToken(value("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"))
	if err != nil {
		return Identity{}, fmt.Errorf("read AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: %w", err)
	}
	return Identity{Origin: "the container's role", fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		if !isPrivate(ctx, address) {
			return Key{}, errors.New("AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, or name this machine or the agent of ECS or EKS")
		}
		return retrieve(ctx, endpointcreds.New(address, func(o *endpointcreds.Options) {
			o.HTTPClient, o.Retryer, o.AuthorizationToken = client{ctx, roots, nil}, retryer(), cmp.Or(token, value("AWS_CONTAINER_AUTHORIZATION_TOKEN"))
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
		service := imds.New(options, func(o *imds.Options) { o.HTTPClient = client{ctx, roots, nil} })
		key, err := retrieve(ctx, ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = service }))
		if err != nil {
			return Key{}, fmt.Errorf("%w: %w", ErrOutage, err)
		}
		key.Lasting = true
		return key, nil
	}}, nil
}
