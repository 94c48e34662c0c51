package bundle

// This file finds the secrets that are common words. Hiding such a secret everywhere gives it away:
// everybody can fill the gap in org.apache.[hidden].metadata. Among all the other words, it doesn't
// stand out. So it is only hidden where a name such as password marks it.

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/highwater/highwater/internal/config"
)

// vocabulary is Kafka's words, in lower case.
var vocabulary = sync.OnceValue(func() string {
	var b strings.Builder
	b.WriteString("highwater org.apache.kafka kafka.server kafka.controller kafka.network kafka.log localhost info warn error debug started\n")
	for _, k := range config.BrokerTable.Sorted() {
		b.WriteString(k.Name + " " + k.Default + " " + k.Doc + "\n")
	}
	return strings.ToLower(b.String())
})

// oneWord matches a word or a name such as kafka1, or a short number.
var oneWord = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(([A-Z]?[a-z]{1,15}|[A-Z]{1,16})\d{0,2}|\d{1,5})$`)
})

func inVocabulary(word string) bool {
	return hide(vocabulary(), strings.ToLower(word)) != vocabulary()
}

// wordLike reports whether a secret is one word, or consists of Kafka's words and numbers. Any
// other is no coincidence, wherever it stands.
func wordLike(secret string) bool {
	words := strings.FieldsFunc(secret, func(r rune) bool { return strings.ContainsRune(" ./:_-", r) })
	return len(words) <= 4 && !slices.ContainsFunc(words, func(w string) bool {
		return !oneWord().MatchString(w) || (len(words) > 1 && w[0] > '9' && !inVocabulary(w))
	})
}

// forgetCommon drops the secrets that are words of Kafka, or of texts that have no reason to
// contain a secret.
func (s *scrubber) forgetCommon(texts []string) {
	s.secrets = slices.DeleteFunc(s.secrets, func(secret string) bool {
		return wordLike(secret) && (inVocabulary(secret) || slices.ContainsFunc(texts, func(text string) bool { return hasOpenly(text, secret) }))
	})
}

// hasOpenly reports whether a text has a word outside of the shapes of secrets.
func hasOpenly(text, word string) bool {
	for line := range strings.Lines(text) {
		if strings.Contains(line, word) {
			line = new(scrubber).scrub(line)
			if hide(line, word) != line {
				return true
			}
		}
	}
	return false
}
