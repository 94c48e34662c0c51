package awsconf

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
)

const (
	idKey     = "aws_access_key_id"
	secretKey = "aws_secret_access_key"
)

// The files are read again after fileRenewal, because other programs replace the keys in them. A
// file that is being rewritten has until fileExpiry to be whole again. Both values are guesses.
const (
	fileRenewal = time.Second
	fileExpiry  = 10 * time.Second
)

// namedProfile returns an empty from if nothing names a profile.
func namedProfile() (name, from string) {
	for _, variable := range []string{"AWS_PROFILE", "AWS_DEFAULT_PROFILE"} {
		if name, from := setting(variable); name != "" {
			return name, from
		}
	}
	return "default", ""
}

// profile is the one that applies. A default profile that nobody has named may be empty.
type profile struct {
	awsconfig.SharedConfig
	*files
}

func loadProfile() (p profile, err error) {
	name, from := namedProfile()
	if p.files, err = checkFiles(); err != nil {
		return p, err
	}
	p.SharedConfig, err = p.load(name)
	p.Profile = name
	written := p.keys(name)
	noRole, _ := errors.AsType[awsconfig.CredentialRequiresARNError](err)
	_, notFound := err.(awsconfig.SharedConfigProfileNotExistError) // unwrapped, so not of a source
	switch {
	case notFound && from != "":
		return p, p.notFound(from, name)
	case noRole.Profile == name && noRole.Type == "credential_source":
		// The library refuses this, but it is how a named profile asks for the machine's role.
		p.CredentialSource, p.Region, p.BaseEndpoint = written["credential_source"], written["region"], written["endpoint_url"]
	case err != nil && !notFound:
		return p, p.explain(name, err)
	}
	if err := p.checkProfile(&p.SharedConfig, false); err != nil || name != "default" || hasCredentials(&p.SharedConfig) {
		return p, err
	}
	return p, p.checkDefault()
}

// load lets the library read a profile. It only takes paths, so decoded text reaches it through a
// pipe, which leaves no secret on a disk.
func (f *files) load(name string) (awsconfig.SharedConfig, error) {
	var writers sync.WaitGroup
	defer writers.Wait()
	configFiles, credentialsFiles := slices.Clone(f.config), slices.Clone(f.credentials)
	for _, paths := range [][]string{configFiles, credentialsFiles} {
		if len(paths) == 0 || f.decoded[paths[0]] == nil {
			continue
		}
		text := f.decoded[paths[0]]
		r, w, err := os.Pipe()
		if err != nil {
			return awsconfig.SharedConfig{}, err
		}
		defer r.Close() // ends the write if the library hasn't read
		writers.Go(func() {
			defer w.Close()
			w.Write(text) // checkProfile notices if the library has missed something
		})
		paths[0] = fmt.Sprint("/dev/fd/", r.Fd())
	}
	return awsconfig.LoadSharedConfigProfile(context.Background(), name, func(o *awsconfig.LoadSharedConfigOptions) {
		o.ConfigFiles, o.CredentialsFiles = configFiles, credentialsFiles
	})
}

func hasCredentials(p *awsconfig.SharedConfig) bool {
	return p.Credentials.HasKeys() || usesSSO(p) || p.RoleARN+p.CredentialSource+p.CredentialProcess+p.LoginSession != ""
}

func usesSSO(p *awsconfig.SharedConfig) bool {
	return p.SSOSessionName+p.SSOStartURL+p.SSOAccountID+p.SSORoleName != ""
}

// explain adds the fix to the library's errors that users meet most.
func (f *files) explain(name string, err error) error {
	written := f.keys(name)
	source, badSource := errors.AsType[awsconfig.SharedConfigAssumeRoleError](err)
	noRole, lacksRole := errors.AsType[awsconfig.CredentialRequiresARNError](err)
	switch text := err.Error(); {
	case badSource && source.Err != nil:
		return f.notFound("source_profile", source.Profile)
	case badSource && f.keys(source.Profile)["source_profile"] != "":
		return fmt.Errorf("source_profile leads back to the profile %q; name one with credentials of its own", source.Profile)
	case badSource:
		return noCredentials(source.Profile)
	case lacksRole:
		return fmt.Errorf("the profile %q has %s, but no role_arn; add that", noRole.Profile, noRole.Type)
	case strings.Contains(text, "partial credentials"):
		return f.halfKey(name)
	case strings.Contains(text, "only one credential type"):
		return fmt.Errorf("the profile %q in %s: %w; keep one", name, f.paths(), err)
	case written["sso_session"] != "" && f.written["sso-session "+written["sso_session"]] == nil:
		return fmt.Errorf("the profile %q names a session, but the config file has no [sso-session %s]", name, written["sso_session"])
	}
	return fmt.Errorf("%w: correct %s: %w", errFiles, f.paths(), err)
}

func (f *files) notFound(from, name string) error {
	return fmt.Errorf("%s names the profile %q, which is not in %s; its heading is [profile %[2]s] in the config file, or [%[2]s] in the credentials file",
		from, name, f.paths())
}

func (f *files) halfKey(name string) error {
	return fmt.Errorf("the profile %q in %s, or its source, has only one of %s and %s; write both in one file", name, f.paths(), idKey, secretKey)
}

func noCredentials(name string) error {
	return fmt.Errorf("the profile %q has no credentials; give it keys, role_arn or credential_process, "+
		"or credential_source = Ec2InstanceMetadata or EcsContainer for the machine's role", name)
}

// fromProfile passes over a default profile without credentials, which often has only a region.
func (c *Chain) fromProfile() (Identity, error) {
	p, err := loadProfile()
	switch {
	case err != nil:
		return Identity{}, err
	case hasCredentials(&p.SharedConfig):
		return p.identity(&p.SharedConfig, cmp.Or(value("AWS_REGION"), p.Region, c.region))
	case p.Profile != "default":
		return Identity{}, cmp.Or(p.missing, noCredentials(p.Profile))
	}
	return Identity{}, cmp.Or(p.missing, errAbsent)
}

// identity returns a profile's role, or else its own credentials. region is that of STS.
func (f *files) identity(p *awsconfig.SharedConfig, region string) (id Identity, err error) {
	if p.RoleARN == "" {
		return f.own(p)
	}
	r := role{arn: p.RoleARN, session: p.RoleSessionName, externalID: p.ExternalID, duration: aws.ToDuration(p.RoleDurationSeconds), region: region}
	var base Identity
	switch {
	case p.MFASerial != "":
		err = fmt.Errorf("the profile %q has mfa_serial, but Highwater can't ask for a code; use a role without MFA, or credential_process", p.Profile)
	case r.duration <= 0 && cmp.Or(f.keys(p.Profile)["duration_seconds"], "0") != "0":
		err = fmt.Errorf("the profile %q has a duration_seconds that is no number of seconds", p.Profile)
	case p.WebIdentityTokenFile != "":
		id, err = r.withToken(p.WebIdentityTokenFile)
		id.Origin = fmt.Sprintf("the role %s of the profile %q, with the web identity in %s", r.arn, p.Profile, p.WebIdentityTokenFile)
		return id, err
	case p.Source == nil:
		base, err = f.own(p)
	case p.Source.Credentials.HasKeys(): // as in AWS's tools, a source with keys doesn't assume its role
		base, err = f.own(p.Source)
	default:
		base, err = f.identity(p.Source, region)
	}
	if err == nil {
		id, err = r.with(base)
	}
	id.Origin = fmt.Sprintf("the role %s of the profile %q, with %s", r.arn, p.Profile, base.Origin)
	return id, err
}

// own returns the identity of a profile without its role.
func (f *files) own(p *awsconfig.SharedConfig) (id Identity, err error) {
	name := fmt.Sprintf("the profile %q", p.Profile)
	switch c := p.Credentials; {
	case c.HasKeys():
		key := Key{ID: c.AccessKeyID, Secret: c.SecretAccessKey, Token: cmp.Or(c.SessionToken, f.keys(p.Profile)["aws_security_token"])}
		id = fixed("the keys of "+name, key.Lease(fileRenewal, fileExpiry))
	case p.CredentialSource != "":
		id, err = fromNamedSource(p.CredentialSource)
	case usesSSO(p):
		id, err = fromSSO(p)
		id.Origin = "the SSO login of " + name
	case p.CredentialProcess != "":
		id, err = fromProcess(p.CredentialProcess)
		id.Origin = processKey + " of " + name
	case p.LoginSession != "":
		err = errors.New("login_session is not supported; use another profile, whose credential_process runs aws configure export-credentials")
	default:
		err = errors.New("it has role_arn, but no credentials to assume it with; add source_profile or credential_source")
	}
	if err != nil {
		return id, fmt.Errorf("%s: %w", name, err)
	}
	return id, nil
}

func fromNamedSource(name string) (id Identity, err error) {
	switch name {
	case "Environment":
		if id, err = fromJavaOptions(); errors.Is(err, errAbsent) {
			id, err = fromEnvironment()
		}
	case "EcsContainer":
		id, err = fromContainer()
	case "Ec2InstanceMetadata":
		id, err = fromInstance()
	default:
		err = errors.New("credential_source must be Environment, EcsContainer or Ec2InstanceMetadata")
	}
	if errors.Is(err, errAbsent) { // not wrapped, because the profile has asked for it
		return id, fmt.Errorf("credential_source is %s, which is %v", name, err)
	}
	return id, err
}

// Region returns the region of the variables or the profile, and its origin. It may be "".
func Region() (region, from string, _ error) {
	for _, variable := range []string{"AWS_REGION", "AWS_DEFAULT_REGION"} {
		if region, from := setting(variable); region != "" {
			return region, from, nil
		}
	}
	p, err := loadProfile()
	return p.Region, "the profile's region", err
}
