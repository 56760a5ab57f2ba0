package home

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/events/base/duration"
)

// retentionPattern matches a setting for how long data is kept. The parsed settings cannot be used,
// because they do not tell 6m from 360s.
var retentionPattern = regexp.MustCompile(`\b(payload_keep|response_keep|feed_age|keep)["']? *: *["']?([0-9]+m)\b`)

// A DoubtfulRetention is a period in effectd.yaml that is given in minutes, although its author may have meant months.
type DoubtfulRetention struct {
	Setting string // such as "payload_keep: 6m"
	Message string
	Deletes bool // data is deleted after the period, and not only archived
}

// DoubtfulRetentions returns the periods that may have been meant as months.
func (h *Home) DoubtfulRetentions() (all []DoubtfulRetention) {
	text, _ := os.ReadFile(h.ConfigFile()) // loading the settings reports any error
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		for _, m := range retentionPattern.FindAllStringSubmatch(line, -1) {
			if warning := duration.MinutesWarning(m[2]); warning != "" {
				all = append(all, DoubtfulRetention{m[1] + ": " + m[2], fmt.Sprintf("%s:%d: %s: %s", h.ConfigFile(), i+1, m[1], warning), m[1] != "keep"})
			}
		}
	}
	return all
}

// CheckRetention refuses a doubtful period with which the node has not run before, because its next start
// would delete what is older.
func (h *Home) CheckRetention() error {
	basis, err := h.Basis()
	if err != nil || basis.Minutes == nil {
		return err
	}
	return h.checkRetention(*basis.Minutes)
}

// CheckFirstRetention is [Home.CheckRetention] for a ledger that is about to be created.
func (h *Home) CheckFirstRetention() error { return h.checkRetention(nil) }

func (h *Home) checkRetention(known []string) error {
	for _, r := range h.DoubtfulRetentions() {
		if r.Deletes && !slices.Contains(known, r.Setting) {
			return errors.New(r.Message + "; the value is refused, because older data would be deleted for good")
		}
	}
	return nil
}

// RecordRetention records the doubtful periods with which a node has started.
func (h *Home) RecordRetention() error {
	settings := []string{}
	for _, r := range h.DoubtfulRetentions() {
		settings = append(settings, r.Setting)
	}
	return h.Rebase(func(b *Basis) { b.Minutes = &settings })
}
