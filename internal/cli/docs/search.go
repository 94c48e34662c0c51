package docs

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"unicode"
)

// Pages are ranked by BM25. A word counts several times in a heading. The weights are guesses.
const (
	saturation   = 1.2  // BM25's k1
	lengthWeight = 0.75 // BM25's b
	inHeading    = 4
	// inTitle and asPhrase add to a page's score. They are shares of the highest score for words.
	inTitle  = 0.6
	asPhrase = 0.3
)

// match is a page that has some of the words.
type match struct {
	page
	heading string // the one with the most of them, or ""

	counts  []float64 // by word
	length  int
	phrases int // how often the words follow each other
	score   float64
}

// search returns the best pages first.
func search(pages []page, query string) []*match {
	wanted := wordsOf(query)
	all, having, allWords := make([]*match, len(pages)), make([]int, len(wanted)), 0
	for i, p := range pages {
		all[i] = count(p, wanted)
		allWords += all[i].length
		for w, n := range all[i].counts {
			if n > 0 {
				having[w]++
			}
		}
	}
	rarity := make([]float64, len(wanted))
	for w, n := range having {
		rarity[w] = math.Log(1 + (float64(len(pages)-n)+0.5)/(float64(n)+0.5))
	}
	for _, m := range all {
		m.rate(wanted, rarity, float64(allWords)/float64(len(pages)))
	}
	all = slices.DeleteFunc(all, func(m *match) bool { return m.score == 0 })
	slices.SortStableFunc(all, func(a, b *match) int { return cmp.Compare(b.score, a.score) })
	return all
}

func count(p page, wanted []string) *match {
	m, most := &match{page: p, counts: make([]float64, len(wanted))}, 0
	for _, l := range p.lines() {
		words, weight, found := wordsOf(link.ReplaceAllString(l.text, "]")), 1.0, 0
		if l.level > 0 {
			weight = inHeading
		}
		for i, word := range words {
			for w := range wanted { // a query may have a word twice
				if wanted[w] == word {
					m.counts[w], found = m.counts[w]+weight, found+1
				}
			}
			if len(wanted) > 1 && slices.Equal(words[i:min(i+len(wanted), len(words))], wanted) {
				m.phrases++
			}
		}
		m.length += len(words)
		if l.level > 0 && found > most {
			most, m.heading = found, ""
			if l.level > 1 {
				m.heading = l.heading()
			}
		}
	}
	return m
}

// rate leaves the score at 0 if the page lacks most of what the words say.
func (m *match) rate(wanted []string, rarity []float64, averageLength float64) {
	var all, present, score float64
	title := wordsOf(m.title())
	damping := saturation * (1 - lengthWeight + lengthWeight*float64(m.length)/averageLength)
	for w, n := range m.counts {
		all += rarity[w]
		if n > 0 {
			present += rarity[w]
		}
		score += rarity[w] * n / (n + damping)
		if slices.Contains(title, wanted[w]) {
			score += rarity[w] * inTitle
		}
	}
	if m.phrases > 0 {
		score += all * asPhrase
	}
	if present > all/2 {
		m.score = score * present / all
	}
}

// fillers say nothing about the subject of a question. The site's search has the same list.
var fillers = strings.Fields("a an the is are do does can i my we how why what which to of")

// wordsOf returns the stems of a text's words. A key such as min.insync.replicas has several.
func wordsOf(text string) []string {
	words := strings.FieldsFunc(strings.ToLower(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	words = slices.DeleteFunc(words, func(word string) bool { return slices.Contains(fillers, word) })
	for i, word := range words {
		words[i] = stem(word)
	}
	return words
}

// stem gives the usual forms of an English word the same beginning: lags, lagging and lagged.
func stem(word string) string {
	const shortest = 3
	for _, ending := range []string{"ing", "ies", "ied", "ed", "es", "s", "e", "y"} {
		if rest, has := strings.CutSuffix(word, ending); has && len(rest) >= shortest && !strings.HasSuffix(word, "ss") {
			word = rest
			break
		}
	}
	if n := len(word); n > shortest && word[n-1] == word[n-2] && unicode.IsLetter(rune(word[n-1])) {
		return word[:n-1]
	}
	return word
}
