# Packages the tree that dist/build has prepared. The program may be for another CPU, so rpmbuild
# must leave the files as they are.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
# RHEL 8 reads gzip, and needs SHA-256 in FIPS mode.
%global _binary_payload w6.gzdio
%global _binary_filedigest_algorithm 8
# The same program gives the same file.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: raftcached
Version: @UPSTREAM@
Release: 1%{?dist}
Summary: Replicated, highly available memcached built on Raft
License: (MIT OR Apache-2.0) AND Apache-2.0 AND BSD-3-Clause AND BSL-1.0 AND ISC AND MIT AND Unicode-3.0
Packager: @MAINTAINER@
AutoReqProv: no
Requires: glibc >= @GLIBC@
Requires(pre): /usr/sbin/groupadd, /usr/sbin/useradd
Requires(post,preun): coreutils, findutils, sed
Provides: user(raftcached), group(raftcached)

%description
Three or five nodes hold the same items, and each of them speaks memcached's
protocols. The package has the server, the agent that runs beside an
application, their systemd units, and the commands that operators need.

%install
cp -a "%{tree}/." "%{buildroot}"

%pre
#SCRIPTLETS#
add_user

%post
#SCRIPTLETS#
add_configuration
reload_units
print_next_steps

%preun
#SCRIPTLETS#
# The argument is the number of versions that remain, so an upgrade stops nothing.
if [ "$1" = 0 ]; then
    stop_units systemctl
    enabled_links -delete
fi

%postun
#SCRIPTLETS#
reload_units

%files
%dir %attr(750, root, raftcached) /etc/raftcached
%config(noreplace) /etc/raftcached/agent.env
%config(noreplace) /etc/needrestart/conf.d/raftcached.conf
/usr/bin/raftcached
/usr/lib/systemd/system/*
/usr/share/raftcached
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/doc/raftcached
%doc /usr/share/man/man1/*
%license /usr/share/licenses/raftcached
