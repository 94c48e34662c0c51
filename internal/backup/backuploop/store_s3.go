package backuploop

import (
	"cmp"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/awsconf"
	"github.com/highwater/highwater/internal/security/tlsconf"
)

// S3Options has the values of the options that begin with --s3-. AWS's variables apply to those
// that are empty.
type S3Options struct{ Endpoint, Region, PathStyle, CAFile, StorageClass string }

// partSize is well above the usual size of an object, which therefore takes one request.
const partSize = 64 << 20

// newS3 takes what follows "s3://". As in AWS's tools, the prefix has no escapes.
func newS3(path string, given S3Options) (*Store, error) {
	name, prefix, _ := strings.Cut(path, "/")
	folders := strings.FieldsFunc(prefix, func(r rune) bool { return r == '/' })
	switch {
	case strings.ContainsAny(name, ":@") || strings.Contains(path, "?"):
		return nil, errors.New("--store takes only s3://BUCKET/PREFIX; use --s3-endpoint and --s3-region for the server, " +
			"and AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for credentials")
	case slices.Contains(folders, ".") || slices.Contains(folders, ".."):
		return nil, errors.New(`--store must not have "." or ".." in its prefix`)
	}
	if err := objstore.CheckBucketName(name); err != nil {
		return nil, fmt.Errorf("--store names the bucket %q: %w", name, err)
	}
	options, err := given.resolve()
	if err != nil {
		return nil, err
	}
	options.Bucket = name
	bucket, err := objstore.NewS3(options)
	if err != nil {
		return nil, fmt.Errorf("--s3-endpoint: %w", err)
	}
	return &Store{Bucket: bucket, Prefix: strings.Join(append(folders, ""), "/")}, nil
}

func (o S3Options) resolve() (opt objstore.S3Options, err error) {
	opt.PartSize, opt.TryCRC = partSize, true
	endpoint := awsconf.EndpointVariable("s3")
	if o.Endpoint != "" {
		endpoint = awsconf.Endpoint{URL: strings.TrimSpace(o.Endpoint), Origin: "--s3-endpoint"}
	}
	if endpoint.URL != "" {
		var ok bool
		if opt.Endpoint, ok = objstore.ParseEndpoint(endpoint.URL); !ok {
			return opt, fmt.Errorf("%s must be https://HOST or https://HOST:PORT, without a user or a path", endpoint.Origin)
		}
	}
	region, err := o.region(opt.Endpoint != nil)
	if err != nil {
		return opt, err
	}
	opt.Region, opt.Credentials = region, awsconf.NewChain(region, awsconf.DefaultSources...)

	if o.PathStyle != "" {
		pathStyle, err := strconv.ParseBool(o.PathStyle)
		if err != nil {
			return opt, errors.New("--s3-path-style must be true or false")
		}
		opt.PathStyle = &pathStyle
	}
	opt.StorageClass = strings.ToUpper(o.StorageClass)
	if opt.StorageClass != "" && !slices.Contains(objstore.StorageClasses, opt.StorageClass) {
		return opt, fmt.Errorf("--s3-storage-class must be a class whose objects can be read at once: %s", strings.Join(objstore.StorageClasses, ", "))
	}
	opt.Authorities, _ = tlsconf.JavaAuthorities() // the system's may be enough
	if file, from := setting(o.CAFile, "--s3-ca-file", "AWS_CA_BUNDLE"); file != "" {
		if opt.Authorities, err = readAuthorities(file); err != nil {
			return opt, fmt.Errorf("%s: %w", from, err)
		}
	}
	return opt, nil
}

// anyRegion is what servers without regions expect.
const anyRegion = "us-east-1"

func (o S3Options) region(hasEndpoint bool) (_ string, err error) {
	region, from := strings.TrimSpace(o.Region), "--s3-region"
	if region == "" {
		if region, from, err = awsconf.Region(); err != nil {
			return "", fmt.Errorf("find the region, because there is no --s3-region: %w", err)
		}
	}
	if region == "" && !hasEndpoint {
		if endpoint, _, err := objstore.ProfileEndpoint(); endpoint == nil {
			return "", cmp.Or(err, errors.New("name the bucket's region with --s3-region or AWS_REGION, or a server other than AWS with --s3-endpoint"))
		}
	}
	if !regexp.MustCompile(`^[\w.-]*$`).MatchString(region) {
		return "", fmt.Errorf("%s is %q; use a name such as eu-west-1", from, region)
	}
	return cmp.Or(region, anyRegion), nil
}

// setting returns the value of an option, or else of the first variable that has one, and its name.
func setting(given, option string, variables ...string) (value, from string) {
	value, from = given, option
	for _, name := range variables {
		if value == "" {
			value, from = os.Getenv(name), name
		}
	}
	return strings.TrimSpace(value), from
}

func readAuthorities(path string) (certificates []*x509.Certificate, _ error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	text, err := config.DecodeText(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		// A system's bundle may have old certificates that Go refuses.
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			certificates = append(certificates, c)
		}
	}
	if len(certificates) == 0 {
		return nil, fmt.Errorf("%s has no certificate in PEM format", path)
	}
	return certificates, nil
}
