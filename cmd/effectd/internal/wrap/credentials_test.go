package wrap

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/clientconfig"
)

func TestCredentialsInArgumentsAreFound(t *testing.T) {
	random := "a1B2c3D4e5F6g7H8i9J0k1L2"
	for args, want := range map[string]bool{
		"--token|hunter2":                                   true,
		"--api-key=hunter2":                                 true,
		"--apiKey|hunter2":                                  true,
		"--db-password|hunter2":                             true,
		"-e|GITHUB_TOKEN=hunter2":                           true,
		"--env=DB_PASS=hunter2":                             true,
		"--header|Authorization: Bearer hunter":             true,
		"--header|X-Api-Key: hunter2":                       true,
		`--config|{"githubPat":1,"apiKey":"x"}`:             true,
		"-c|server --secret hunter2":                        true,
		"postgresql://me:hunter2@db/shop":                   true,
		"me:hunter2@tcp(db)/shop":                           true,
		"Server=db;Pwd=hunter2":                             true,
		"https://hunter2@git.example/r":                     true,
		"https://h/mcp?x=1&access_token=abc":                true,
		"https://h/s/" + random + "/mcp":                    true,
		"sk-" + "ant-api03-aaaa-bbbb":                       true,
		"--password|$ecretPw1":                              true,
		"-c|server --token $UNSET":                          true,
		"-u|admin:hunter2":                                  true,
		"--user=admin:2hunter":                              true,
		"-pHunter2":                                         true,
		"-phunter2":                                         true,
		"-p|Hunter2":                                        true,
		"--connection-string|user/hunter2@localhost:1521/x": true,
		"https://h/mcp?code=hunter2":                        true,
		random:                                              true,

		"-y|@modelcontextprotocol/server-filesystem@2026.8.31|.":        false,
		"/tmp/Test" + random + "/gone/dir":                              false,
		"-c|echo $$ >> /tmp/Test" + random + "/pids; exec x":            false,
		"run|-i|-e|GITHUB_TOKEN|ghcr.io/github/server":                  false,
		"image@sha256:" + strings.Repeat("a1", 32):                      false,
		"--max-tokens|4096|--token-file|token.txt":                      false,
		"--key|./key.pem|--auth|none|--no-auth|shop":                    false,
		"-c|server --token $TOKEN|--header|Authorization:${TOKEN}":      false,
		"run|-u|1000:1000|-p|8080:80|-p|@scope/server@1.2|-u|https://h": false,
		"-p8080:80|-project|shop|-p/srv/App":                            false,
		"--monkey|banana|--bypass|x|--author=me":                        false,
		"postgresql://me@db/shop|git@host:repo.git":                     false,
		"mcp-remote|https://h/mcp?read_only=true":                       false,
	} {
		err := checkPublic(&clientconfig.Launch{Command: strings.Split("/bin/server|"+args, "|"), Env: map[string]string{"TOKEN": "hunter2"}})
		if (err != nil) != want || err != nil && strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s: error = %v; want one: %t, and never with the value", args, err, want)
		}
	}
	for _, name := range []string{"SHOP_TOKEN", "PGPASS"} {
		if checkPublic(&clientconfig.Launch{Command: []string{"/bin/server", "plain"}, Substituted: map[string]string{name: "plain"}}) == nil {
			t.Errorf("an argument that comes from %s was accepted", name)
		}
	}
}

func TestOnlyObviousValuesArePlain(t *testing.T) {
	for pair, want := range map[string]bool{
		"NODE_ENV=production": true, "LOG_LEVEL=debug": true, "HEADLESS=true": true, "EMPTY_TOKEN=": true, "DB_PORT=5432": true,
		"MEMORY_FILE_PATH=" + t.TempDir() + "/new.jsonl": true, "API_URL=https://api.example/v1": true,
		"N=1000": true, "DB=test": true, "PGUSER=postgres": true, "PGPASSWORD=postgres": false, "PGPASS=postgres": false, "DOOR_CODE=1000": false,
		"SETTING=hunter2": false, "PIN=123": false, "CODE=123456": false, "API_KEY=/tmp": false, "X=/aGVsbG8": false, "X=/aGVs/bG8": false,
		"HOOK=https://hooks.example/T0/abc": false, "HOOK=https://eo1x81hd72ks.m.example": false, "S3=https://s3.eu-west-1.example": true, "DEBUG=token=hunter2": false, "DATABASE_URL=postgres://me:pw@db": false,
	} {
		if name, value, _ := strings.Cut(pair, "="); isObviouslyPlain(name, value) != want {
			t.Errorf("%s: plain = %t, want %t", pair, !want, want)
		}
	}
}

func TestCredentialsInsideAValueAreFound(t *testing.T) {
	for value, want := range map[string]string{
		"postgres://u:Hunter2@localhost/d":                             "Hunter2",
		"redis://:Hun%40ter2@localhost":                                "Hun%40ter2|Hun@ter2",
		"u:Hunter2@tcp(localhost:3306)/d":                              "Hunter2",
		"https://Hunter2@git.example/r":                                "Hunter2",
		"https://h/mcp?x=1&access_token=Hunter2":                       "Hunter2",
		"Server=db;Password=Hunter2;Port=1":                            "Hunter2",
		"Bearer Hunter2":                                               "Hunter2",
		"Authorization: Bearer Hunter2":                                "Hunter2",
		`{"Authorization": "Bearer Hunter2", "Version": "2022-06-28"}`: "Hunter2",
		`{"a": {"private_key": "Hun\nter2\n", "id": "Shop12"}}`:        "Hun\nter2",
		"postgres://postgres:postgres@localhost/d":                     "",
		"Hunter2": "",
	} {
		if got := strings.Join(findCredentials(value), "|"); got != want {
			t.Errorf("%s: credentials = %q, want %q", value, got, want)
		}
	}
}
