// Package e2e tests the whole command line, and the manual against it. It contains only tests.
//
// The default tier runs commands and nodes inside the test process. The system and soak tiers also
// run the built program. The tests of all families share this package, because each test binary
// that contains the node takes seconds to link.
//
// # Documented commands
//
// `TestDocumentedCommandsRun`, which belongs to the system tier, runs the `sh` blocks of each page
// in order, starting in an empty directory. If a command contains placeholders, put it in a `text`
// block so that it is not run.
//
// To change how a block is run, add an HTML comment of the form `test: MARK` on the line before it:
//
//   - `skip REASON`: does not run the block.
//   - `background`, `background until: TEXT`: starts a server, and waits for its first line of
//     output, or for `TEXT`.
//   - `helper until: TEXT`: like `background until: TEXT`, but does not check the exit code at
//     shutdown.
//   - `after COMMAND`: runs `COMMAND` first.
//   - `continues PAGE`: runs all blocks of `PAGE` before this page.
//   - `python`: installs the wheel of the Python client into `.venv`, instead of running the block.
//   - `clone`: commits the staged files, and continues in a clone, instead of running the block.
//   - `exit N`: expects exit code `N`.
//   - `with nats`: runs only if the `nats` command is installed.
//   - `output`: before a `text` block that follows: checks that the block prints those lines, apart
//     from IDs, times and `…`.
//   - `helper output`: before a `text` block: waits until a helper has printed those lines.
//
// # Readers of the log
//
// `TestEveryReaderHasTheLogOrFails` takes every documented reader through kills, restarts, restores
// and a feed that drops events. Only the soak tier has a quiet spell that is long enough for a
// server to forget a waiting pull. To test another release, set `EFFECTD_TEST_BINARY` to its
// binary, and `EFFECTD_TEST_SAMPLES` to `docs/nats` in its checkout. Both paths must be absolute.
//
// # Generated tables
//
// The tables of commands, verbs, errors, settings and alerts are generated from help texts, the
// table of verbs and comments. In a comment, a line that starts with `Values:` or `Default:` (a
// setting), `Next step:` (an error) or `Action:` (an alert) fills that column. After a change, run
// `go test ./cmd/effectd/internal/e2e -run GeneratedTables -update`.
//
// # Images
//
// Browser tests take the screenshots. With a current `effectd` in the `PATH`, run this command, and
// then copy the files that `docs/images` has from `DIR`, an existing directory with an absolute
// path:
//
//	EFFECTD_PICTURES=DIR EFFECTD_SPEND_PICTURES=DIR go test -tags soak ./embedded/console \
//	  -run 'TestPictures|TestExportSpendingInBrowser|TestGuardedCallsInBrowser'
package e2e
