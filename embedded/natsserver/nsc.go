package natsserver

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/wire"
)

// nscFunctions contains the shell functions used by the script that [NSCScript] generates.
//
//go:embed nsc.sh
var nscFunctions string

// defaultMaxControlLine is the default value of the server's `max_control_line` setting, which
// limits the size of a JWT.
const defaultMaxControlLine = 4096

// KeyFiles specifies the paths of the seed files for the script that [NSCScript] generates. The
// script writes each credentials file next to the corresponding seed file.
type KeyFiles struct {
	Ledger string
	Users  map[events.Actor]string // the files need not exist
}

// NSCScript returns a POSIX shell script that uses nsc to configure a server in operator mode. The
// script creates the same accounts, users and permissions as [Config]. It also revokes any user
// that an earlier run created, if that user is missing from the layout.
//
// The script does not contain any secrets, and passes only public keys to nsc.
func NSCScript(l Layout, id events.LedgerID, files KeyFiles) (string, error) {
	members, err := l.members()
	if err != nil {
		return "", err
	}
	var b strings.Builder
	line := func(command string, words ...string) {
		b.WriteString(command)
		for _, w := range words {
			b.WriteString(" " + hint.Quote(w))
		}
		b.WriteString("\n")
	}
	b.WriteString("#!/bin/sh\n# Creates effectd's accounts and users under the current nsc operator. Run this script again " +
		"after each change.\n")
	b.WriteString(l.requirementsComment())
	controlLine := 0
	for _, m := range members {
		controlLine = max(controlLine, estimateConnectSize(m.permissions))
	}
	if controlLine > defaultMaxControlLine {
		fmt.Fprintf(&b, "#   max_control_line: %d\n", (controlLine/defaultMaxControlLine+1)*defaultMaxControlLine)
	}
	ledger, users := l.Accounts.names()
	fmt.Fprintf(&b, "set -eu\nledger=%s\nusers=%s\ntag=%s\n\n%s\n", hint.Quote(ledger), hint.Quote(users), hint.Quote(strings.ToLower("effectd-"+string(id))), nscFunctions)

	const jetStream = "--js-disk-storage -1 --js-mem-storage -1"
	b.WriteString("check_account \"$ledger\" " + jetStream + "\ncheck_account \"$users\"\n")
	line("check_first_run", natsconn.CredsFile(files.Ledger))
	b.WriteString("add_account \"$ledger\" " + jetStream + "\nadd_account \"$users\"\n\n")
	// Up to 0.10.0, the API crossed the accounts.
	for _, subject := range []string{wire.APIPrefix + ">", wire.AuthorityPattern, monitorSubject} {
		line("stop_sharing", nscName("service", subject), subject)
	}
	for _, e := range l.exports() {
		flags := "--service"
		if e.stream {
			flags += " --response-type Stream"
		}
		if e.threshold != "" {
			flags += " --response-threshold " + e.threshold
		}
		fmt.Fprintf(&b, "share %s %s %s\n", nscName("service", e.subject), hint.Quote(e.subject), flags)
	}
	for _, subject := range streamExports {
		fmt.Fprintf(&b, "share %s %s\n", nscName("stream", subject), hint.Quote(subject))
	}

	b.WriteString("\n")
	for _, account := range []string{ledger, users} {
		keep := []string{account}
		for _, m := range members {
			if m.account == account {
				keep = append(keep, m.nscName())
			}
		}
		line("revoke_others", keep...)
	}
	for _, m := range members {
		fmt.Fprintf(&b, "\n# %s\n", m.comment)
		line("forget_user", m.account, m.nscName())
		fmt.Fprintf(&b, "nsc add user --account %s --name %s --public-key %s", m.account, m.nscName(), hint.Quote(m.publicKey))
		p := m.permissions.toServerPermissions()
		for _, list := range []struct {
			flag     string
			subjects []string
		}{{"allow-pub", p.Publish.Allow}, {"deny-pub", p.Publish.Deny}, {"allow-sub", p.Subscribe.Allow}, {"deny-sub", p.Subscribe.Deny}} {
			for _, subject := range list.subjects {
				fmt.Fprintf(&b, " \\\n  --%s %s", list.flag, hint.Quote(subject))
			}
		}
		fmt.Fprintf(&b, "\nnsc edit user --account %s --name %s --conn-type %s\n", m.account, m.nscName(), allowedConnectionTypes)
	}

	b.WriteString("\nmark_issued \"$ledger\"\nmark_issued \"$users\"\n")
	node := []string{natsconn.CredsFile(files.Ledger), files.Ledger}
	for _, m := range members {
		switch file := files.Users[m.user]; {
		case m.user == "":
			node = append(node, m.account, m.nscName())
		case !m.former:
			line("write_creds", natsconn.CredsFile(file), file, m.account, m.nscName())
		}
	}
	line("write_creds", node...)
	b.WriteString("\necho \"Next, update the servers: nsc push --account $ledger && nsc push --account $users\" >&2\nnote_restart\n")
	return b.String(), nil
}

// nscName returns the name under which the member is registered in nsc. The name changes whenever
// the member's key or `grant` changes, which causes the script to revoke the JWTs issued under the
// old name. It does not depend on which API verbs a role can call, so upgrading effectd does not
// revoke any JWTs.
func (m member) nscName() string { return nscName(m.name, m.publicKey+" "+m.grant) }

// nscName appends a digest of `identity` to a name. The result does not need shell quoting.
func nscName(name, identity string) string {
	digest := sha256.Sum256([]byte(identity))
	return fmt.Sprintf("effectd.%s.%x", name, digest[:8])
}

// estimateConnectSize estimates the size in bytes of a CONNECT message whose JWT has the given
// permissions.
func estimateConnectSize(p Permissions) int {
	const otherClaims, otherFields = 700, 700
	subjects := strings.Join(p.Publish, `","`) + strings.Join(p.Subscribe, `","`)
	escapes := strings.Count(subjects, ">") * len("u003e")
	return (len(subjects)+escapes+otherClaims)*4/3 + otherFields
}
