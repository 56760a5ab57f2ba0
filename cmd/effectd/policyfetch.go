package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// policyFetchCmd updates the configuration files with the policy and users recorded in the log.
type policyFetchCmd struct{ policyFileFlags }

// Run implements the command.
func (c *policyFetchCmd) Run(e *env) error {
	h, err := c.openHome()
	if err != nil {
		return err
	}
	if !h.HoldsFiles() {
		return fmt.Errorf("%s: the configuration files are on another node; run this command there", h.Dir())
	}
	log, closeLog, err := connect.Target{Data: c.Data}.OpenLog(e.ctx)
	if err != nil {
		return err
	}
	defer closeLog()
	policy, err := latestPolicy(e.ctx, log)
	if err != nil {
		return err
	}
	access, err := findLatest(e.ctx, log, extractAccessChange)
	if err != nil {
		return err
	}
	if access == nil {
		return errors.New("the log does not contain a user list")
	}
	changed, err := writeFetchedConfig(h, policy, access)
	if err != nil {
		return err
	}
	e.show(struct {
		PolicyRevision int64    `json:"policy_revision"`
		UsersRevision  int64    `json:"users_revision"`
		Changed        []string `json:"changed"`
	}{policy.Revision, access.Revision, changed}, func(p *page) {
		p.field("policy", "revision "+formatNumber(policy.Revision))
		p.field("users", "revision "+formatNumber(access.Revision))
		p.field("changed", cmp.Or(strings.Join(changed, ", "), "nothing; the files already match the log"))
	})
	return nil
}

func extractAccessChange(s *events.Stored) (found *events.AccessChanged) {
	for i := range s.Events {
		if d, ok := s.Events[i].Data.(events.AccessChanged); ok {
			found = &d
		}
	}
	return found
}

// writeFetchedConfig overwrites any configuration files whose contents differ from the versions in
// the log. It also records which revision each file is based on.
func writeFetchedConfig(h *home.Home, policy *loggedPolicy, access *events.AccessChanged) (changed []string, err error) {
	changed = []string{}
	users, err := h.Users()
	if err != nil || events.DigestOf(users) != events.DigestOf(access.Users) {
		if err := h.SetUsers(access.Users); err != nil {
			return nil, err
		}
		changed = append(changed, h.UsersFile())
	}
	logged := events.SavedAnew([]byte(policy.Policy))
	text, err := home.ReadPolicy(h.PolicyFile())
	if err != nil || !bytes.Equal(events.SavedAnew(text), logged) {
		if err := h.SetPolicy(string(events.UnixLines([]byte(policy.Policy)))); err != nil {
			return nil, err
		}
		changed = append(changed, h.PolicyFile())
	}
	return changed, h.Rebase(func(b *home.Basis) {
		b.Config = h.ConfigName()
		b.Users = home.Revision{Number: access.Revision, SHA256: events.DigestOf(access.Users)}
		b.Policy = home.Revision{Number: policy.Revision, SHA256: events.DigestBytes(logged)}
	})
}
