package docs

import (
	"io/fs"
	"path"
	"regexp"
	"strings"

	embedded "github.com/highwater/highwater/docs"
)

// page is a page of the manual.
type page struct {
	file string // below docs
	text string
}

// repository has the pages for contributors, and the other files that the manual links to.
const repository = "https://github.com/highwater/highwater/blob/main/"

var (
	link = regexp.MustCompile(`\]\(([^):\s]+)\)`)
	// notInAnchor matches what GitHub leaves out of a heading's anchor.
	notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)
)

func allPages() (all []page) {
	_ = fs.WalkDir(embedded.Pages, ".", func(file string, _ fs.DirEntry, _ error) error { // embedded files can be read
		if p, exists := read(file); exists {
			all = append(all, p)
		}
		return nil
	})
	return all
}

func read(file string) (_ page, exists bool) {
	text, err := embedded.Pages.ReadFile(file)
	return page{file, string(text)}, err == nil
}

// find returns the page with a name, or with a path or URL from a message or an alert. The name may
// end with an anchor.
func find(name string) (_ page, anchor string, exists bool) {
	name, anchor, _ = strings.Cut(strings.TrimPrefix(strings.TrimPrefix(name, repository), "docs/"), "#")
	name = strings.TrimSuffix(strings.TrimRight(name, "./"), ".md")
	p, exists := read(name + ".md")
	if !exists {
		p, exists = read(path.Join(name, "README.md"))
	}
	return p, anchor, exists
}

// nameOf returns what highwater docs takes for a file below docs.
func nameOf(file string) string {
	return strings.TrimSuffix(strings.TrimSuffix(file, "/README.md"), ".md")
}

func (p page) title() string {
	first, _, _ := strings.Cut(p.text, "\n")
	return strings.TrimPrefix(first, "# ")
}

// line is a line of a page, with its line break.
type line struct {
	text   string
	isCode bool
	level  int // of a heading, or 0
}

func (l line) heading() string { return strings.TrimSpace(l.text[l.level:]) }

func (l line) anchor() string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(l.heading()), ""), " ", "-")
}

func (p page) lines() (all []line) {
	inCode := false
	for text := range strings.Lines(p.text) {
		isFence := strings.HasPrefix(strings.TrimSpace(text), "```")
		l := line{text: text, isCode: inCode || isFence}
		if !l.isCode {
			l.level = len(text) - len(strings.TrimLeft(text, "#"))
		}
		all, inCode = append(all, l), inCode != isFence
	}
	return all
}

// section returns the lines from a heading up to the next one of its level. If the page has no such
// heading, it returns all lines.
func (p page) section(anchor string) []line {
	all := p.lines()
	for i, first := range all {
		if first.level == 0 || first.anchor() != anchor {
			continue
		}
		end := i + 1
		for end < len(all) && (all[end].level == 0 || all[end].level > first.level) {
			end++
		}
		return all[i:end]
	}
	return all
}

// render returns a section in which each link leads to a name that highwater docs takes.
func (p page) render(anchor string) string {
	var b strings.Builder
	for _, l := range p.section(anchor) {
		if l.isCode {
			b.WriteString(l.text)
		} else {
			b.WriteString(link.ReplaceAllStringFunc(l.text, func(m string) string { return "](" + p.target(m[2:len(m)-1]) + ")" }))
		}
	}
	return b.String()
}

func (p page) target(relative string) string {
	file, anchor, hasAnchor := strings.Cut(relative, "#")
	if hasAnchor {
		anchor = "#" + anchor
	}
	if file == "" {
		return nameOf(p.file) + anchor
	}
	file = path.Join(path.Dir(p.file), file)
	if _, exists := read(file); !exists {
		return repository + path.Join("docs", file) + anchor
	}
	return nameOf(file) + anchor
}
