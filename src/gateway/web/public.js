// What the S3 port lets anyone read without credentials: a panel for the overview, and a notice for the directories of a public bucket.
import {poll} from './api.js';
import {quoted} from './format.js';
import {view} from './paths.js';
import {h, notice} from './ui.js';

/** @returns {Polled<{buckets: PublicBucket[]}>} */
const watch = () => poll('/api/v1/public', 15000);

/** @param {string[]} patterns */
const anyOf = patterns => [...new Set(patterns)].map(quoted).join(' or ');

/** @param {PublicBucket} bucket */
function grants({read, list, bucket_acl: bucketAcl, object_acls: objectAcls}) {
  const objects = read.includes('*') ? ['every object'] : [read.length > 0 && `the keys that match ${anyOf(read)}`,
    bucketAcl ? 'every object that is not private by its ACL or file mode' : objectAcls && 'the objects that have the ACL public-read'];
  const readable = objects.filter(part => part).join(', and ');
  const whole = bucketAcl || list.includes('*') || list.includes('');
  const listable = whole ? 'the whole bucket' : list.length > 0 && `the prefixes that match ${anyOf(list)}`;
  return [readable && `Anyone can read ${readable}.`, listable && `Anyone can list ${listable}.`].filter(part => part).join(' ') ||
    'Anyone can see that the bucket exists.';
}

export function publicPanel() {
  const {value, error} = watch(), buckets = value?.buckets || [];
  return buckets.length > 0 && h('section', {class: 'panel public'}, h('h2', null, 'Public S3 buckets'),
    error && h('p', {class: 'soft'}, 'This list could not be refreshed.'),
    h('dl', {class: 'pairs'}, buckets.map(b => [h('dt', null, h('a', {href: view(b.href)}, b.name)), h('dd', null, grants(b))])));
}

/** @param {string} here */
export function publicNotice(here) {
  const bucket = watch().value?.buckets.find(b => here.startsWith(b.href));
  return bucket && notice('info', `This directory is in the public S3 bucket ${quoted(bucket.name)}. ${grants(bucket)}`);
}
