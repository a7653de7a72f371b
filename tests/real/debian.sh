#!/bin/sh
# Builds a Debian 12 with these packages in ./root, and puts its kernel beside it.
set -eu
debootstrap --variant=minbase bookworm root
mount -t proc proc root/proc
printf '#!/bin/sh\nexit 101\n' > root/usr/sbin/policy-rc.d  # no package starts its service
chmod +x root/usr/sbin/policy-rc.d
chroot root apt-get update
DEBIAN_FRONTEND=noninteractive chroot root apt-get install -y --no-install-recommends "$@"
# The kernel has NVMe and ext4 built in. It is only unpacked, so that no initrd is made.
chroot root sh -ec '
  cd /tmp
  apt-get download $(apt-cache depends linux-image-cloud-amd64 | sed -n "s/.*Depends: //p")
  dpkg -x linux-image-*.deb kernel
  mkdir -p /lib/modules
  mv kernel/lib/modules/* /lib/modules
  depmod $(ls /lib/modules)
  apt-get clean
'
mv root/tmp/kernel/boot/vmlinuz-* vmlinuz
rm -r root/tmp/* root/var/lib/apt/lists/*
