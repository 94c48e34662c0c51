package awsconf

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awsconfig "github.com/aws/aws-sdk-go-v2/config"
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

// profile is the one that applies. A default profile may be empty.
type profile struct {
	awsconfig.SharedConfig
	filter
}

// loadProfile reads only some keys, so that a fault in the others doesn't matter.
func loadProfile(keep *regexp.Regexp, service string) (*profile, error) {
	name, from := namedProfile()
	p := &profile{filter: filter{name: name, keep: keep, service: service, headings: map[string]bool{}}}
	err := cmp.Or(p.addFile("AWS_CONFIG_FILE", "config"), p.addFile("AWS_SHARED_CREDENTIALS_FILE", "credentials"))
	if err != nil || (len(p.lines) == 0 && name == "default") {
		return p, err
	}
	p.set("default") // so it is only missing if the library can't read the text
	load := func(files []string) (err error) {
		p.SharedConfig, err = awsconfig.LoadSharedConfigProfile(context.Background(), name, func(o *awsconfig.LoadSharedConfigOptions) {
			o.ConfigFiles, o.CredentialsFiles = files, []string{}
		})
		return err
	}
	err = p.asFile(load)
	// The library wants a role with credential_source, but alone it asks for the machine's.
	if e, _ := errors.AsType[awsconfig.CredentialRequiresARNError](err); e.Type == "credential_source" {
		p.set(e.Profile, "role_arn = "+absent)
		err = p.asFile(load)
	}
	if err != nil {
		return p, p.explain(from, err)
	}
	if name == "default" && !hasCredentials(&p.SharedConfig) {
		return p, p.misspelled
	}
	return p, nil
}

// set overrides keys of a profile, in the text for the library.
func (f *filter) set(name string, lines ...string) {
	f.lines = append(append(f.lines, "[profile "+name+"]"), lines...)
}

// asFile offers the text in a pipe. The library only takes paths, and a file would have secrets.
func (f *filter) asFile(read func(files []string) error) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	var writer sync.WaitGroup
	defer writer.Wait()
	defer r.Close() // ends the write if the library hasn't read
	writer.Go(func() {
		defer w.Close()
		io.WriteString(w, strings.Join(f.lines, "\n"))
	})
	return read([]string{fmt.Sprint("/dev/fd/", r.Fd())})
}

// explain adds the fix to the library's errors.
func (f *filter) explain(from string, err error) error {
	paths := strings.Join(f.paths, " or ")
	notFound, isNotFound := errors.AsType[awsconfig.SharedConfigProfileNotExistError](err)
	source, badSource := errors.AsType[awsconfig.SharedConfigAssumeRoleError](err)
	noRole, lacksRole := errors.AsType[awsconfig.CredentialRequiresARNError](err)
	if badSource {
		from = "source_profile"
	}
	switch {
	case notFound.Profile == "default":
		return fmt.Errorf("%w: AWS's library can't open /dev/fd; mount /dev and /proc", errFiles)
	case isNotFound:
		return fmt.Errorf("%s names the profile %q, which is not in %s; its heading is [profile %[2]s] in the config file, or [%[2]s] in the credentials file",
			from, notFound.Profile, paths)
	case badSource:
		return fmt.Errorf("the profile %q has no credentials, or source_profile leads back to it; name a source with credentials of its own", source.Profile)
	case lacksRole:
		return fmt.Errorf("the profile %q has %s, but no role_arn; remove %[2]s to use the profile's own keys, or add the role", noRole.Profile, noRole.Type)
	}
	return fmt.Errorf("correct the profile %q in %s: %w", f.name, paths, err)
}

func hasCredentials(p *awsconfig.SharedConfig) bool {
	return p.Credentials.HasKeys() || usesSSO(p) || p.RoleARN+p.CredentialProcess+p.LoginSession != ""
}

func hasRole(p *awsconfig.SharedConfig) bool { return p.RoleARN != "" && p.RoleARN != absent }

func usesSSO(p *awsconfig.SharedConfig) bool {
	return p.SSOSessionName+p.SSOStartURL+p.SSOAccountID+p.SSORoleName != ""
}

// fromProfile passes over a default profile without credentials, which often has only a region.
func (c *Chain) fromProfile() (Identity, error) {
	p, err := loadProfile(credentialKeys, "")
	switch {
	case err != nil:
		return Identity{}, err
	case hasCredentials(&p.SharedConfig):
		return p.identity(cmp.Or(value("AWS_REGION"), p.Region, c.region))
	case p.name != "default":
		return Identity{}, cmp.Or(p.missing, fmt.Errorf("the profile %q has no credentials; give it keys, role_arn or credential_process, "+
			"or credential_source = Ec2InstanceMetadata or EcsContainer for the machine's role", p.name))
	}
	return Identity{}, cmp.Or(p.missing, errAbsent)
}

// baseProfile has a name that no file can use.
const baseProfile = "[base]"

// identity leaves roles, SSO and web identities to the library. If the roles begin with other
// credentials, the library gets those as a key. It so never chooses the machine's role, and never
// starts a program with the node's standard input. region is that of STS.
func (p *profile) identity(region string) (Identity, error) {
	var origin, lastRole string
	first := &p.SharedConfig
	for ; ; first = first.Source {
		// As in AWS's CLI, a source with keys doesn't assume its role.
		if hasRole(first) && (lastRole == "" || !first.Credentials.HasKeys()) {
			origin, lastRole = origin+fmt.Sprintf("the role %s of the profile %q, with ", first.RoleARN, first.Profile), first.Profile
			if first.MFASerial != "" {
				return Identity{}, fmt.Errorf("the profile %q has mfa_serial, but Highwater can't ask for a code; use a role without MFA, or credential_process", lastRole)
			} else if first.RoleDurationSeconds == nil {
				p.set(lastRole, "duration_seconds = 3600") // STS's default; the library's is 15 minutes
			} else if *first.RoleDurationSeconds <= 0 {
				return Identity{}, fmt.Errorf("the profile %q has a duration_seconds that is no number of seconds; correct or remove it", lastRole)
			}
		}
		if first.Source == nil {
			break
		}
	}
	base, err := withoutRole(first, lastRole == first.Profile && hasRole(first))
	if err != nil {
		return Identity{}, fmt.Errorf("the profile %q: %w", first.Profile, err)
	} else if lastRole == "" && base.fetch != nil {
		return base, nil
	}
	options, err := libraryOptions(region, first)
	return Identity{Origin: origin + base.Origin, fetch: func(ctx context.Context, roots *x509.CertPool) (Key, error) {
		if base.fetch != nil {
			key, err := base.load(ctx, roots)
			if err != nil {
				return Key{}, err
			}
			line := func(name, value string) string { return name + "=" + strings.ReplaceAll(value, "\n", "") }
			p.set(baseProfile, line("aws_access_key_id", key.ID), line("aws_secret_access_key", key.Secret), line("aws_session_token", key.Token))
			p.set(lastRole, "source_profile = "+baseProfile, "credential_source =", processKey+" =")
		} else if first.WebIdentityTokenFile != "" { // it comes before keys, as in AWS's CLI
			p.set(lastRole, "aws_access_key_id =", "aws_secret_access_key =")
		}
		var cfg aws.Config
		if err := p.asFile(func(files []string) (err error) {
			cfg, err = awsconfig.LoadDefaultConfig(ctx, func(o *awsconfig.LoadOptions) error {
				*o = options(ctx, roots)
				o.SharedConfigProfile, o.SharedConfigFiles, o.SharedCredentialsFiles = p.name, files, []string{}
				return nil
			})
			return err
		}); err != nil {
			return Key{}, fmt.Errorf("correct the profile or the variable: %w", err)
		}
		key, err := retrieve(ctx, cfg.Credentials)
		if err != nil && base.fetch == nil && usesSSO(first) {
			err = fmt.Errorf("%w; if the login is missing or has expired, run aws sso login as this user", err)
		}
		return key, err
	}}, err
}

// withoutRole returns the credentials that a profile has besides its role. If the library gets
// them, the identity has only an origin.
func withoutRole(p *awsconfig.SharedConfig, assumesRole bool) (id Identity, err error) {
	name := fmt.Sprintf("the profile %q", p.Profile)
	switch c := p.Credentials; {
	case assumesRole && p.WebIdentityTokenFile != "":
		id.Origin = "the web identity in " + p.WebIdentityTokenFile
	case c.AccessKeyID == absent || c.SecretAccessKey == absent:
		err = errors.New("it has only one of aws_access_key_id and aws_secret_access_key; write both in one file")
	case c.HasKeys() && p.RoleARN == absent:
		err = errors.New("it has both keys and credential_source; keep one")
	case c.HasKeys():
		id = fixed("the keys of "+name, Key{ID: c.AccessKeyID, Secret: c.SecretAccessKey, Token: c.SessionToken}.Lease(fileRenewal, fileExpiry))
	case p.CredentialSource != "":
		id, err = fromNamedSource(p.CredentialSource)
	case usesSSO(p):
		id.Origin = "the SSO login of " + name
	case p.CredentialProcess != "":
		id, err = fromProcess(p.CredentialProcess)
		id.Origin = processKey + " of " + name
	case p.LoginSession != "":
		err = errors.New("login_session is not supported; use another profile, whose credential_process runs aws configure export-credentials")
	default:
		err = errors.New("it has role_arn, but no credentials to assume it with; add source_profile or credential_source")
	}
	return id, err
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
	p, err := loadProfile(serverKeys, "")
	return p.Region, "the profile's region", err
}
