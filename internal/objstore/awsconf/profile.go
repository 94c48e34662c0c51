package awsconf

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"
)

// The files are read again after fileRenewal, because other programs replace the keys in them. A
// file that is being rewritten has until fileExpiry to be whole again. Both values are guesses.
const (
	fileRenewal = time.Second
	fileExpiry  = 10 * time.Second
)

// fromProfile passes over a default profile without credentials, which often has only a region.
func (c *Chain) fromProfile() (Identity, error) {
	f, name, p, err := selected()
	if err != nil {
		return Identity{}, err
	}
	r := resolver{files: f, region: cmp.Or(value("AWS_REGION"), p["region"], c.region)}
	id, err := r.resolve([]string{name})
	if errors.Is(err, errAbsent) && (name != "default" || f.missing != nil) {
		return id, cmp.Or(f.missing, noCredentials(name))
	}
	return id, err
}

func noCredentials(name string) error {
	return fmt.Errorf("the profile %q has no credentials; give it keys, role_arn or credential_process, "+
		"or credential_source = Ec2InstanceMetadata or EcsContainer for the machine's role", name)
}

// resolver follows a profile to its credentials.
type resolver struct {
	*files
	region string // of STS
}

// resolve returns the identity of the last profile in path. Each one before it has the next as its
// source_profile. The rules are those of AWS's tools:
//
//  1. A profile with role_arn assumes that role. But a source profile with keys gives its keys.
//  2. The role is assumed with a web identity, with the source profile, or with the credentials
//     that the profile would have without the role.
func (r resolver) resolve(path []string) (Identity, error) {
	name := path[len(path)-1]
	p := r.profile(name)
	isSource := len(path) > 1
	if p["role_arn"] == "" || (isSource && p.hasKeys()) {
		for _, key := range []string{"source_profile", "web_identity_token_file"} {
			if p[key] != "" && !p.hasKeys() {
				return Identity{}, fmt.Errorf("the profile %q has %s, but no role_arn", name, key)
			}
		}
		return r.own(name)
	}
	role, err := r.role(p)
	if err != nil {
		return Identity{}, fmt.Errorf("the profile %q %w", name, err)
	}
	var id, base Identity
	if file := p["web_identity_token_file"]; file != "" {
		id, err = role.withToken(file)
		base.Origin = "the web identity in " + file
	} else if base, err = r.base(path); err == nil {
		id, err = role.with(base)
	}
	id.Origin = fmt.Sprintf("the role %s of the profile %q, with %s", role.arn, name, base.Origin)
	return id, err
}

// role returns errors that continue a sentence about the profile.
func (r resolver) role(p section) (role, error) {
	seconds, err := strconv.ParseUint(cmp.Or(p["duration_seconds"], "0"), 10, 64)
	switch {
	case err != nil || seconds > math.MaxInt32:
		return role{}, errors.New("has a duration_seconds that is no number of seconds")
	case p["mfa_serial"] != "":
		return role{}, errors.New("has mfa_serial, but Highwater can't ask for a code; use a role without MFA, or credential_process")
	case p["source_profile"] != "" && p["credential_source"] != "":
		return role{}, errors.New("has both source_profile and credential_source; keep one")
	}
	return role{arn: p["role_arn"], session: p["role_session_name"], externalID: p["external_id"], seconds: int32(seconds), region: r.region}, nil
}

// base returns the identity that assumes the role of the last profile in path.
func (r resolver) base(path []string) (id Identity, err error) {
	name := path[len(path)-1]
	source := cmp.Or(r.profile(name)["source_profile"], name)
	switch {
	case source == name:
		if id, err = r.own(name); errors.Is(err, errAbsent) {
			err = fmt.Errorf("the profile %q has role_arn, but no credentials to assume it with; add source_profile or credential_source", name)
		}
	case r.profile(source) == nil:
		err = r.notFound(fmt.Sprintf("source_profile in the profile %q", name), source)
	case slices.Contains(path, source) && !r.profile(source).hasKeys():
		err = fmt.Errorf("source_profile in the profile %q leads back to %q", name, source)
	default:
		if id, err = r.resolve(append(path, source)); errors.Is(err, errAbsent) {
			err = noCredentials(source)
		}
	}
	return id, err
}

// own returns the identity of a profile without its role, or errAbsent.
func (r resolver) own(name string) (id Identity, err error) {
	p, profile := r.profile(name), fmt.Sprintf("the profile %q", name)
	switch {
	case p[idKey] != "" && p[secretKey] != "":
		key := Key{ID: p[idKey], Secret: p[secretKey], Token: cmp.Or(p[tokenKey], p["aws_security_token"])}
		return fixed("the keys of "+profile, key.Lease(fileRenewal, fileExpiry)), nil
	case p.hasKeys():
		err = errors.New("it has only one of " + idKey + " and " + secretKey)
	case p["credential_source"] != "":
		id, err = fromNamedSource(p["credential_source"])
	case p["sso_session"]+p["sso_start_url"]+p["sso_account_id"]+p["sso_role_name"] != "":
		id, err = r.fromSSO(p)
		id.Origin = "the SSO login of " + profile
	case p[processKey] != "":
		id, err = fromProcess(p[processKey])
		id.Origin = processKey + " of " + profile
	case p["login_session"] != "":
		err = errors.New("login_session is not supported; use another profile, whose credential_process runs aws configure export-credentials")
	default:
		return id, errAbsent
	}
	if err != nil {
		return id, fmt.Errorf("%s: %w", profile, err)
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
	_, _, p, err := selected()
	return p["region"], "the profile's region", err
}
