package peer

import (
	"encoding/xml"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"github.com/highwater/highwater/internal/testkit/wait"
	"github.com/highwater/highwater/internal/transport/freeport"
)

// StartMinIO is StartS3 with another server. Its brokers get temporary credentials that have only
// the permissions in an IAM policy. It needs curl 7.75 or newer, which signs the set-up's requests.
func StartMinIO(t testing.TB, policy string) *S3 {
	t.Helper()
	home := t.TempDir()
	minio, installErr := script("minio")
	ports, portErr := freeport.Find(1)
	if err := errors.Join(installErr, portErr); err != nil {
		t.Fatal(err)
	}
	address := fmt.Sprint(loopback, ":", ports[0])
	Adopt(t, Open(t, Existing{Software: "minio", Home: home,
		Command: []string{minio, "server", "--quiet", "--address", address, "--certs-dir", home + "/certs", home + "/objects"},
		Env: []string{"HOME=" + home, "MINIO_ROOT_USER=test", "MINIO_ROOT_PASSWORD=" + S3Secret,
			"MINIO_BROWSER=off", "MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "AWS_EC2_METADATA_DISABLED=true"},
	})).Start()

	ask := func(service, path string, args ...string) (answer []byte) {
		args = append(args, "-sS", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:"+service, "--user", "test:"+S3Secret, "http://"+address+path)
		wait.For(t, "MinIO", func() (err error) {
			if answer, err = exec.CommandContext(t.Context(), "curl", args...).CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, answer)
			}
			return nil
		})
		return answer
	}
	ask("s3", "/bucket", "-X", "PUT")
	var role struct {
		Key s3Key `xml:"AssumeRoleResult>Credentials"`
	}
	if err := xml.Unmarshal(ask("sts", "/", "-d", "Action=AssumeRole&Version=2011-06-15", "--data-urlencode", "Policy="+policy), &role); err != nil {
		t.Fatal(err)
	}
	return startProxy(t, loopback, address, role.Key)
}
