package main

import (
	"bytes"
	"io"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// quietUserAdmin implements [userAdmin] by running the user commands.
type quietUserAdmin struct{}

// Add runs `user add`.
func (quietUserAdmin) Add(e *env, dir, name string, role events.Role) error {
	return runQuietly(e, &userAddCmd{dataDirFlag: dataDirFlag{dir}, Name: name, Role: string(role), Tenant: string(home.DefaultTenant), isAlone: true}, nil)
}

// IssueToken runs `user token`.
func (quietUserAdmin) IssueToken(e *env, dir, name string) (string, error) {
	var issued struct {
		Token string `json:"token"`
	}
	user := tokenOwnerArgs{dataDirFlag: dataDirFlag{dir}, Name: name, Tenant: string(home.DefaultTenant)}
	err := runQuietly(e, &userTokenCmd{tokenOwnerArgs: user}, &issued)
	return issued.Token, err
}

// Invite runs `user invite`.
func (quietUserAdmin) Invite(e *env, dir, name string) (string, error) {
	var invitation struct {
		URL string `json:"url"`
	}
	err := runQuietly(e, &userInviteCmd{dataDirFlag: dataDirFlag{dir}, Name: name, Tenant: string(home.DefaultTenant)}, &invitation)
	return invitation.URL, err
}

// runQuietly runs a command without printing anything, and decodes its JSON output into result.
func runQuietly(e *env, command interface{ Run(*env) error }, result any) error {
	var out bytes.Buffer
	quiet := *e
	quiet.JSON, quiet.Out, quiet.Err = true, &out, io.Discard
	if err := command.Run(&quiet); err != nil || result == nil {
		return err
	}
	return json.Unmarshal(out.Bytes(), result)
}
