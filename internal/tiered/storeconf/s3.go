package storeconf

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/duration"
	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/awsconf"
	"github.com/highwater/highwater/internal/quota/budget"
	"github.com/highwater/highwater/internal/security/tlsconf"
	"github.com/highwater/highwater/internal/tiered/aiven"
)

func (k *keys) s3(b budget.Budgets) objstore.Bucket {
	const bucketKey, regionKey, classKey, styleKey = "storage.s3.bucket.name", "storage.s3.region", "storage.s3.storage.class", "storage.s3.path.style.access.enabled"
	timeout := func(key string) time.Duration {
		return duration.Millis(min(k.number(key, 0, 1, math.MaxInt64), math.MaxInt32))
	}
	opt := objstore.S3Options{
		Bucket:         k.required(bucketKey, "the name of an existing bucket"),
		Region:         k.required(regionKey, "the bucket's region, or to us-east-1 if the server has none"),
		Endpoint:       k.endpoint(),
		SkipVerify:     !k.flag("storage.aws.certificate.check.enabled", true),
		StorageClass:   k.text(classKey),
		PartSize:       k.partSize(),
		CallTimeout:    timeout("storage.s3.api.call.timeout"),
		AttemptTimeout: timeout("storage.s3.api.call.attempt.timeout"),
	}
	// The system's authorities may be enough, so an unreadable trust store only causes a warning.
	opt.Authorities, _ = tlsconf.JavaAuthorities()
	opt.Credentials = k.credentials(opt.Region)
	if k.text(styleKey) != "" {
		opt.PathStyle = new(k.flag(styleKey, false))
	}
	if err := objstore.CheckBucketName(opt.Bucket); err != nil {
		k.fail(bucketKey, "is invalid: "+err.Error(), "Give only the name, without s3:// and without a path. A path belongs in key.prefix.")
	}
	if !regexp.MustCompile(`^[\w.-]+$`).MatchString(opt.Region) {
		k.fail(regionKey, fmt.Sprintf("is %q", opt.Region), "Use a name such as eu-west-1.")
	}
	if opt.StorageClass != "" && !slices.Contains(objstore.StorageClasses, opt.StorageClass) {
		k.fail(classKey, "is "+opt.StorageClass+", which is no class that consumers can read from", "Choose from "+strings.Join(objstore.StorageClasses, ", ")+".")
	}
	if k.err != nil {
		return nil
	}
	opt.Parts = b.UploadsOf(opt.PartSize)
	bucket, err := objstore.NewS3(opt)
	if err != nil {
		k.fail(endpointKey, "can't be used: "+err.Error(), endpointHint)
	}
	return bucket
}

func (k *keys) partSize() int64 {
	return k.number("storage.s3.multipart.upload.part.size", 25<<20, 5<<20, math.MaxInt32)
}

// UploadMemory returns the memory that each upload of a node needs.
func UploadMemory(cfg *config.Broker) (u budget.Upload) {
	k := &keys{values: cfg.RemoteStoreKeys()}
	encoded := k.flag("compression.enabled", false) || k.flag("encryption.enabled", false)
	if encoded {
		u.Buffers = aiven.EncoderChunks * k.chunkSize()
	}
	if streamed := encoded || k.text(uploadRateKey) != ""; streamed && k.text("storage.backend.class") == s3Class {
		u.Buffers += objstore.SmallPart
		u.Part = k.partSize()
	}
	return u
}

const (
	endpointKey  = "storage.s3.endpoint.url"
	endpointHint = "Use https://HOST or https://HOST:PORT, without a user or a path. AWS needs no endpoint."
)

// endpoint returns nil if the profile decides. That is read later, so it can't stop the start.
func (k *keys) endpoint() *url.URL {
	text, origin := k.text(endpointKey), ""
	_, set := k.values[endpointKey] // an empty value must not send the records to AWS
	if e := awsconf.EndpointVariable("s3"); !set && e.URL != "" {
		text, origin, set = e.URL, "is not set, and "+e.Origin+" ", true
	}
	if !set {
		return nil
	}
	u, ok := objstore.ParseEndpoint(text)
	if !ok {
		k.fail(endpointKey, origin+"is not the URL of a server", endpointHint)
	}
	return u
}

const providerPackage = "software.amazon.awssdk.auth.credentials."

var providers = map[string][]awsconf.Source{
	providerPackage + "DefaultCredentialsProvider":              awsconf.DefaultSources,
	providerPackage + "SystemPropertyCredentialsProvider":       {awsconf.JavaOptions},
	providerPackage + "EnvironmentVariableCredentialsProvider":  {awsconf.Environment},
	providerPackage + "WebIdentityTokenFileCredentialsProvider": {awsconf.WebIdentity},
	providerPackage + "ProfileCredentialsProvider":              {awsconf.Profile},
	providerPackage + "ContainerCredentialsProvider":            {awsconf.Container},
	providerPackage + "InstanceProfileCredentialsProvider":      {awsconf.Instance},
}

// reloadInterval is how often the plug-in looks for a new credentials file.
const reloadInterval = 10 * time.Second

func (k *keys) credentials(region string) objstore.Credentials {
	const idKey, fileKey, classKey = "storage.aws.access.key.id", "storage.aws.credentials.file", "storage.aws.credentials.provider.class"
	key := accessKey(func(name string) string { return k.text("storage." + name) })
	file, class := k.text(fileKey), k.text(classKey)
	_, explicit := k.values[idKey]
	explicit = explicit || key != objstore.AccessKey{}
	const keepOne = "Keep the one whose user should own the objects."
	switch {
	case explicit && file+class != "":
		k.fail(idKey, "can't be combined with a credentials file or provider", keepOne)
	case file != "" && class != "":
		k.fail(fileKey, "can't be combined with a credentials provider", keepOne)
	case explicit:
		k.required(idKey, "the id of the secret key")
		k.required("storage.aws.secret.access.key", "the secret of the access key")
		return objstore.Reloaded(k.prefix+idKey, func() (objstore.AccessKey, error) { return key, nil }, math.MaxInt64)
	case file != "":
		if _, err := readAccessKey(file); err != nil {
			k.fail(fileKey, "can't be used: "+err.Error(), "Name a properties file with aws.access.key.id and aws.secret.access.key that the node's user may read.", err)
		}
		return objstore.Reloaded("the file "+file, func() (objstore.AccessKey, error) { return readAccessKey(file) }, reloadInterval)
	case class == "":
		return awsconf.NewChain(region, awsconf.DefaultSources...)
	case providers[class] != nil:
		return awsconf.NewChain(region, providers[class]...)
	default:
		k.fail(classKey, "is "+class+", but Java plug-ins cannot be loaded", "In its place, name a file with the same user's keys in "+k.prefix+fileKey+". The file may change while the node runs.")
	}
	return nil
}

func accessKey(get func(name string) string) objstore.AccessKey {
	return objstore.AccessKey{ID: get("aws.access.key.id"), Secret: get("aws.secret.access.key"), Token: get("aws.session.token")}
}

func readAccessKey(file string) (objstore.AccessKey, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return objstore.AccessKey{}, err
	}
	p, err := config.ParseProperties(b)
	if errors.Is(err, config.ErrUnmarkedUTF16) {
		return objstore.AccessKey{}, fmt.Errorf("%s: %w", file, err)
	}
	if err != nil {
		return objstore.AccessKey{}, fmt.Errorf("%s is not a properties file", file) // err may quote a secret
	}
	values := p.Map()
	key := accessKey(func(name string) string {
		return strings.TrimSpace(cmp.Or(values["rsm.config.storage."+name], values[name]))
	})
	if key.ID == "" || key.Secret == "" {
		return key, fmt.Errorf("%s lacks the id or the secret", file)
	}
	return key, nil
}
