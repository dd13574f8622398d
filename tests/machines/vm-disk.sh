#!/bin/sh
# vm-disk.sh DIRECTORY: disk.img, vmlinuz, initrd.img and an ssh key of a Debian 13 machine with its stock kernel, systemd and AppArmor.
# containerd, runc and nftables are not installed, but in a repository on the disk. The NFS server is installed, and does not start.
# Needs root and mmdebstrap.
# shellcheck disable=SC2016
set -eu
mkdir -p "$1"
cd "$1"
ssh-keygen -q -t ed25519 -N '' -C '' -f key

mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io \
  --include=linux-image-amd64,systemd-sysv,udev,dbus,apparmor,openssh-server,iproute2,procps,curl,openssl,e2fsprogs,nfs-kernel-server \
  --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
  --essential-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"' \
  --essential-hook='printf "MODULES=list\nCOMPRESSLEVEL=1\n" >"$1/etc/initramfs-tools/conf.d/small"' \
  --essential-hook='printf "%s\n" virtio_pci virtio_blk ext4 crc32c >"$1/usr/share/initramfs-tools/modules.d/vm"' \
  --customize-hook='mkdir -p "$1/srv/packages/partial"; APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only \
    -o Dir::Cache::Archives="$(realpath "$1")/srv/packages" containerd runc nftables' \
  trixie root

# Without compression, which costs minutes under emulation.
for package in root/srv/packages/*.deb; do
  dpkg-deb --raw-extract "$package" unpacked
  rm "$package"
  package=root/srv/packages/$(sed -n 's/^Package: //p' unpacked/DEBIAN/control).deb
  dpkg-deb -Znone --build unpacked "$package" >/dev/null
  rm -r unpacked
  dpkg-deb --field "$package"
  printf 'Filename: ./%s\nSize: %s\nSHA256: %s\n\n' "${package##*/}" "$(stat -c %s "$package")" "$(sha256sum <"$package" | cut -d' ' -f1)"
done >root/srv/packages/Packages
echo 'deb [trusted=yes] file:/srv/packages ./' >root/etc/apt/sources.list

# Name and address come from the kernel's command line, so copies of one disk make several machines.
rm -f root/etc/hostname root/etc/dpkg/dpkg.cfg.d/99mmdebstrap
: >root/etc/resolv.conf
echo '127.0.0.1 localhost' >root/etc/hosts
install -D -m 600 key.pub root/root/.ssh/authorized_keys
echo 'UsePAM no' >root/etc/ssh/sshd_config.d/test.conf
usermod --prefix "$PWD/root" --password '*' root
printf '%s\n' '/dev/vda / ext4 defaults 0 1' '/dev/vdb /media ext4 ro 0 0' >root/etc/fstab
systemctl --quiet --root=root enable systemd-networkd systemd-network-generator
systemctl --quiet --root=root disable nfs-server nfs-client.target nfs-blkmap rpcbind.service rpcbind.socket fsidd
systemctl --quiet --root=root mask apt-daily.timer apt-daily-upgrade.timer

cp -L root/vmlinuz root/initrd.img .
mke2fs -q -t ext4 -E lazy_itable_init=0 -d root disk.img 12G
rm -rf root
