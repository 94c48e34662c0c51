package agents

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"

	"github.com/highwater/highwater/internal/observe/jolokia"
)

// findPolicy reads the policy of Jolokia's agent. Only the one at the default location may be
// missing.
func findPolicy(location, jar string, env environment) (p jolokia.Policy, _ error) {
	u, err := url.Parse(cmp.Or(location, "classpath:/jolokia-access.xml"))
	if err != nil || (u.Scheme != "file" && u.Scheme != "classpath") {
		return p, errors.New("policyLocation must begin with file: or classpath:")
	}
	var text []byte
	name := cmp.Or(u.Path, u.Opaque)
	if u.Scheme == "file" {
		text, err = os.ReadFile(name)
	} else {
		text, err = fromClassPath(classPath(jar, env), strings.TrimPrefix(name, "/"))
	}
	if location == "" && errors.Is(err, fs.ErrNotExist) {
		return p, nil
	} else if err != nil {
		return p, err
	}
	if p, err = jolokia.ParsePolicy(bytes.NewReader(text)); err != nil {
		return p, fmt.Errorf("%s: %w", name, err)
	}
	return p, nil
}
