# shellcheck shell=sh disable=SC2154
umask 077
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# check_account ACCOUNT [FLAG...] fails if the account exists and does not belong to this ledger.
check_account() {
  if nsc describe account --name "$1" --json >"$work/$1.json" 2>/dev/null && ! grep -qF "\"$tag\"" "$work/$1.json"; then
    echo "The account $1 exists and does not belong to this ledger. Choose other names with effectd nats-config" \
      "--account and --users-account. If it was created for this ledger, run: nsc edit account --tag $tag --sk generate --name $*" >&2
    exit 1
  fi
}

# check_first_run FILE fails if the ledger has credentials for other accounts, where its log may be.
check_first_run() {
  if [ -e "$1" ] && ! grep -qF "\"$tag\"" "$work/$ledger.json"; then
    echo "$1 exists, but the account $ledger does not. Use the same operator and the same flags of effectd nats-config" \
      "as in the first run. To create new accounts anyway, move that file away." >&2
    exit 1
  fi
}

# add_account ACCOUNT [FLAG...] creates an account. An existing account keeps its limits.
add_account() {
  if ! grep -qF "\"$tag\"" "$work/$1.json"; then
    nsc add account --name "$1"
    nsc edit account --tag "$tag" --sk generate --name "$@"
  fi
}

# lacks_threshold NAME FLAG... succeeds if the flags set a response threshold, and the export has none.
lacks_threshold() {
  case "$*" in
  *--response-threshold*) ! tr -d '\n' <"$work/$ledger.json" | tr '{' '\n' | grep -F "\"$1\"" | grep -q response_threshold ;;
  *) false ;;
  esac
}

# share NAME SUBJECT [FLAG...] exports a subject from the ledger's account to only the users' account.
# It replaces an export only if necessary, because that needs a restart of the servers.
share() {
  name=$1 subject=$2
  shift 2
  if ! grep -qF "\"$name\"" "$work/$ledger.json"; then
    nsc add export --account "$ledger" --name "$name" --subject "$subject" --private "$@"
  elif lacks_threshold "$name" "$@"; then
    # nsc edit export would drop the response type, so that a pull would get only one message.
    nsc delete export --account "$ledger" --subject "$subject"
    nsc add export --account "$ledger" --name "$name" --subject "$subject" --private "$@"
  fi
  if ! grep -qF "\"$name\"" "$work/$users.json"; then
    nsc generate activation --account "$ledger" --subject "$subject" --target-account "$users" --output-file "$work/$name"
    nsc add import --account "$users" --name "$name" --token "$work/$name"
  fi
}

# stop_sharing NAME SUBJECT removes what share has added, if anything.
stop_sharing() {
  if grep -qF "\"$1\"" "$work/$users.json"; then
    nsc delete import --account "$users" --subject "$2"
  fi
  if grep -qF "\"$1\"" "$work/$ledger.json"; then
    nsc delete export --account "$ledger" --subject "$2"
  fi
}

# revoke_others ACCOUNT [USER...] revokes effectd's users in the account, except the listed ones.
revoke_others() {
  account=$1
  shift
  nsc list users --account "$account" --json >"$work/$account.users" 2>&1
  if grep -qF "\"$tag-issued\"" "$work/$account.json" && ! grep -q '"effectd\.' "$work/$account.users"; then
    echo "This nsc store lacks the users of $account, so removed keys would not be revoked. Use the store of the first run," \
      "or revoke them with nsc revocations add-user and run: nsc edit account --name $account --rm-tag $tag-issued" >&2
    exit 1
  fi
  revoked=
  # shellcheck disable=SC2013 # names contain no spaces
  for name in $(grep -oE '"effectd\.[a-z0-9_.-]+"' "$work/$account.users" | tr -d '"'); do
    case " $* " in
    *" $name "*) ;;
    *)
      # nsc delete user --revoke would keep the time of an earlier revocation, which spares later JWTs.
      nsc revocations add-user --account "$account" --name "$name"
      nsc delete user --account "$account" --name "$name"
      revoked=yes
      ;;
    esac
  done
  # A revocation also covers the JWTs that are issued for that key in the same second.
  [ -z "$revoked" ] || sleep 1
}

# forget_user ACCOUNT USER lets nsc issue a new JWT for a user. Earlier JWTs stay valid.
forget_user() {
  if grep -qF "\"$2\"" "$work/$1.users"; then
    nsc delete user --account "$1" --name "$2"
  fi
}

# mark_issued ACCOUNT records in the account that it has users, because nsc pull does not fetch them.
mark_issued() {
  if ! grep -qF "\"$tag-issued\"" "$work/$1.json"; then
    nsc edit account --name "$1" --tag "$tag-issued"
  fi
}

# note_restart reports a change of the ledger's account. nats-server 2.15 applies response thresholds
# only when it first loads an account, and uses two minutes after an update.
note_restart() {
  if [ -s "$work/$ledger.json" ] && [ "$(nsc describe account --name "$ledger" --json)" != "$(cat "$work/$ledger.json")" ]; then
    echo "Then restart the servers, one at a time, because the account $ledger has changed. Until then, a pull" \
      "that waits for over two minutes can lose its messages." >&2
  fi
}

jwt_block() {
  jwt=$(nsc describe user --account "$1" --name "$2" --raw)
  printf '%s\n' '-----BEGIN NATS USER JWT-----' "$jwt" '------END NATS USER JWT------' ''
}

# write_creds FILE KEY-FILE ACCOUNT USER [ACCOUNT USER...] writes a credentials file with each user's
# JWT. It includes the seed if the key file is on this machine.
write_creds() {
  file=$1 key=$2
  [ -d "$(dirname "$file")" ] || file=./$(basename "$file")
  rm -f "$file.new"
  {
    jwt_block "$3" "$4"
    if [ -e "$key" ]; then
      echo '-----BEGIN USER NKEY SEED-----'
      grep -oE 'SU[A-Z2-7]{56}' "$key" | grep -m 1 SU
      printf '%s\n' '------END USER NKEY SEED------' ''
      # After a rotation, the ledger's key file also has the key for secret fingerprints.
      sed -n '/^# fingerprints /p' "$key"
    fi
    shift 4
    while [ $# -gt 0 ]; do
      jwt_block "$1" "$2"
      shift 2
    done
  } >"$file.new"
  mv "$file.new" "$file"
  echo "wrote $file" >&2
}
