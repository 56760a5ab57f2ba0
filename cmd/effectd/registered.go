package main

import (
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// contracts compiles the operation files as a node would: what is registered already
// goes on, though it could not be proposed any more. The log is read only for such.
func (d data) contracts(e *env, h *home.Home) ([]*operation.Contract, error) {
	var known map[embedded.OperationVersion]events.Digest
	return embedded.LoadKnownContracts(h, func(v embedded.OperationVersion) events.Digest {
		if known == nil {
			known = d.registered(e)
		}
		return known[v]
	})
}

// registered are the contracts in the log. Of a log that cannot be read there are none.
func (d data) registered(e *env) map[embedded.OperationVersion]events.Digest {
	found := map[embedded.OperationVersion]events.Digest{}
	log, closeLog, err := (&target{data: d}).openLog(e)
	if err != nil {
		return found
	}
	defer closeLog()
	_ = readAll(e.ctx, log, 1, func(uint64, uint64) {}, func(s events.Stored) error {
		for i := range s.Events {
			if r, ok := s.Events[i].Data.(events.OperationRegistered); ok {
				found[embedded.OperationVersion{Name: s.Events[i].Operation, Number: r.Version}] = r.Digest
			}
		}
		return nil
	})
	return found
}

// loadWarnings returns the warnings of operation files, each with its file and line.
func loadWarnings(contracts []*operation.Contract) (warnings []string) {
	for _, c := range contracts {
		for _, w := range c.Warnings() {
			warnings = append(warnings, w.String())
		}
	}
	return warnings
}

// renew is what to do about contracts that are [outlived].
const renew = "this version goes on as it is registered: give the operation a new version with that corrected"

// outlived says what could not be proposed any more of contracts that are registered.
func outlived(contracts []*operation.Contract) (says []string) {
	for _, c := range contracts {
		if _, err := operation.Propose(c.File, []byte(c.Text)); err != nil {
			says = append(says, strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	return says
}
