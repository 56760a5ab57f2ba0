// Package clienttest runs `effectd guard` inside Claude Code, Codex, Gemini CLI and opencode.
//
// The test plays the model. Each client is a copy that `.ci/tools --thorough` has installed, and runs
// with a new home and environment, in a network namespace that has only loopback. Creating that
// namespace needs root or unprivileged user namespaces.
package clienttest
