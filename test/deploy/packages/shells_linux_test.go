//go:build system

package packages

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// checkShellFiles checks that the completion scripts and the manual page are below share, under the
// names by which the shells and man look for them.
func checkShellFiles(t *testing.T, share, zshDir string) {
	t.Helper()
	read := func(name string) string {
		t.Helper()
		f, err := os.Open(filepath.Join(share, name))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		var r io.Reader = f
		if strings.HasSuffix(name, ".gz") {
			if r, err = gzip.NewReader(f); err != nil {
				t.Fatal(err)
			}
		}
		b, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for _, program := range []string{"highwater", "kafka-topics", "kafka-topics.sh", "connect-mirror-maker.sh"} {
		for _, name := range []string{"bash-completion/completions/" + program, "fish/vendor_completions.d/" + program + ".fish", "zsh/" + zshDir + "/_highwater"} {
			if !strings.Contains(read(name), " "+program+" ") {
				t.Errorf("%s doesn't complete %s", name, program)
			}
		}
		if name := "man/man1/" + program + ".1.gz"; !strings.Contains(read(name), `\fB\-\-replication\-factor\fR`) {
			t.Errorf("%s lacks the options of kafka-topics", name)
		}
	}
}

// completeInBash returns what bash offers for the last word of a line. It loads the script and
// calls its function as bash-completion does.
func (m *machine) completeInBash(line string) string {
	m.t.Helper()
	const script = `COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
source "/usr/share/bash-completion/completions/${1##*/}" || exit
[[ $(complete -p "${1##*/}") =~ -F\ ([^ ]+) ]] || exit
"${BASH_REMATCH[1]}" "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
printf %s "${COMPREPLY[*]}"`
	return m.run("", "/bin/bash", append([]string{"-c", script, "bash"}, strings.Split(line, " ")...)...)
}
