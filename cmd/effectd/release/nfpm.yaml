# Package definition for nfpm. Source paths are relative to the directory that the build script creates.
name: effectd
arch: ${GOARCH}
version: ${VERSION}
version_schema: none
section: net
maintainer: The effectd authors
license: Apache-2.0
description: |
  Gateway for actions that cannot be undone
  effectd authorizes each payment, deletion or remote call, sends it at most
  once, and records its outcome as proven or unknown.
recommends: [ca-certificates]
contents:
  - {src: effectd, dst: /usr/bin/effectd, file_info: {mode: 0755}}
  - {src: effectd.service, dst: /usr/lib/systemd/system/effectd.service, file_info: {mode: 0644}}
  - {src: effectd.sysusers, dst: /usr/lib/sysusers.d/effectd.conf, file_info: {mode: 0644}}
  - {src: effectd.1.gz, dst: /usr/share/man/man1/effectd.1.gz, file_info: {mode: 0644}}
  - {src: completion.bash, dst: /usr/share/bash-completion/completions/effectd, file_info: {mode: 0644}}
  - {src: completion.fish, dst: /usr/share/fish/vendor_completions.d/effectd.fish, file_info: {mode: 0644}}
  - {src: completion.zsh, dst: /usr/share/zsh/vendor-completions/_effectd, file_info: {mode: 0644}, packager: deb}
  - {src: completion.zsh, dst: /usr/share/zsh/site-functions/_effectd, file_info: {mode: 0644}, packager: rpm}
  - {src: LICENSE, dst: /usr/share/doc/effectd/copyright, file_info: {mode: 0644}}
scripts:
  postinstall: postinstall
  preremove: preremove
rpm:
  buildhost: localhost
