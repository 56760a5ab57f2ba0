package demo

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/embedded/console"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
)

// Links contains the URLs that give access to the console of a running demo.
type Links struct {
	// URL is the operator's sign-in link. It is single-use and expires after one minute.
	URL           string `json:"url"`
	InvitationURL string `json:"invitation_url"` // a link that lets the approver register a passkey
	ConsoleURL    string `json:"console_url"`
	Data          string `json:"data"`
}

// RunConsole creates a temporary ledger with sample data, and serves its console until ctx is
// canceled. It calls `ready` once the sample data has been created.
func RunConsole(ctx context.Context, o Options, ready func(Links)) (err error) {
	dir, err := os.MkdirTemp("", "effectd-demo-")
	if err != nil {
		return fmt.Errorf("demo: %w", err)
	}
	if !o.Keep {
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	bank := &bank{}
	if err := bank.start(); err != nil {
		return err
	}
	defer bank.close()
	s := &demoState{Options: o, ctx: ctx, data: filepath.Join(dir, "data")}
	// Ignore the error, because Ctrl-C also interrupts the node, which makes the node's exit status
	// meaningless.
	defer func() { _ = s.close() }()
	if err := s.startShopLedger(bank); err != nil {
		return err
	}
	if err := s.seedShop(bank); err != nil {
		return fmt.Errorf("demo: create the sample data: %w", err)
	}
	links, err := s.createLinks()
	if err != nil {
		return err
	}
	ready(links)
	<-ctx.Done()
	return nil
}

// startShopLedger creates the ledger with the shop's operations, and starts its node.
func (s *demoState) startShopLedger(bank *bank) error {
	if err := s.createLedger(); err != nil {
		return err
	}
	h, err := home.Open(s.data, "")
	if err != nil {
		return err
	}
	if _, _, err = h.AddUser(home.NewUser{Principal: "controller", Role: events.RoleApprover}); err != nil {
		return err
	}
	err = s.appendToFiles(map[string]string{
		"operations/charge.yaml":      payments.Contract(s.service.URL),
		"operations/pay_invoice.yaml": strings.ReplaceAll(invoiceContract, "SERVICE", bank.url),
		"operations/send_email.yaml":  strings.ReplaceAll(emailContract, "SERVICE", bank.url),
		"policy.cedar":                shopPolicy,
		"effectd.yaml":                "node: demo\npermit_ttl: 12h\n",
	})
	if err != nil {
		return err
	}
	return s.start("--console", "127.0.0.1:0")
}

// createLinks creates a sign-in link for the operator and an invitation for the approver.
func (s *demoState) createLinks() (Links, error) {
	l := Links{ConsoleURL: s.node.Ready.ConsoleURL, Data: s.data}
	operator, err := s.target().Identity(events.RoleOperator)
	if err != nil {
		return l, err
	}
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	l.URL, err = console.Link(s.ctx, client, l.ConsoleURL, "", "main/operator", func(text string) (policy.Signed, error) { return operator.Sign(text) })
	if err != nil {
		return l, err
	}
	h, err := home.Open(s.data, "")
	if err != nil {
		return l, err
	}
	users, err := h.Users()
	for _, u := range users {
		if u.Principal == "approver" {
			var secret string
			secret, err = h.Invite(home.Invitation{User: "main/approver", PublicKey: u.PublicKey, InvitedBy: "the demo",
				Until: events.InstantOf(s.Now().Add(home.InvitationLife))})
			l.InvitationURL = l.ConsoleURL + "/invitations/" + secret
		}
	}
	return l, err
}
