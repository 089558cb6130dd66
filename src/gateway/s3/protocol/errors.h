/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The errors of the S3 API, with their HTTP statuses, codes and messages. A "status" in the S3 code is 0, a negative error of the client
 * library (-TC_E_x), or one of these positive values. s3_error_text() also maps the client library's errors to S3 errors.
 */
#pragma once

#include "common/base/base.h"

/* Name, HTTP status, S3 error code, message. */
#define S3_ERRORS(E)                                                                                                                     \
    E(ANONYMOUS, 403, "AccessDenied", "Requests must be signed; create a key with tercet gateway s3key.")                                \
    E(OTHER_BUCKET, 403, "AccessDenied", "This access key is limited to other buckets.")                                                 \
    E(NOT_PUBLIC, 403, "AccessDenied", "This is not public, so the request must be signed.")                                             \
    E(WITHOUT_ACLS, 403, "AccessDenied", "This bucket has the ownership BucketOwnerEnforced, so only a policy can make it public.")        \
    E(PUBLIC_OFF, 403, "AccessDenied", "Only the buckets in the directory that the gateway has as s3_public_dir can be made public.")    \
    E(PUBLIC_BLOCKED, 403, "AccessDenied", "The bucket's public access block forbids making anything public.")                           \
    E(OTHER_OWNER, 403, "AccessDenied", "The expected bucket owner must be the access key ID, which stands for the account.")            \
    E(READ_ONLY, 403, "AccessDenied", "This access key, or the gateway's own key, does not allow changes.")                              \
    E(UPLOAD_ONLY, 403, "AccessDenied", "This access key has the role upload, and this change needs the role write.")                    \
    E(NOT_KEPT, 403, "AccessDenied", "A key with the role upload can replace or delete objects only while versioning is enabled.")       \
    E(DENIED, 403, "AccessDenied", "Access to this name is not allowed.")                                                                \
    E(LOCKED, 403, "AccessDenied", "The object is under retention or legal hold, or the gateway's own key lacks the right.")             \
    E(GATEWAY_GOVERNANCE, 403, "AccessDenied", "The gateway's own key lacks the governance right; see tercet key add --governance.")     \
    E(UNSIGNED_HEADER, 403, "AccessDenied", "The Host header and all x-amz- headers must be signed.")                                    \
    E(NO_DATE, 403, "AccessDenied", "The request has no valid x-amz-date or Date header.")                                               \
    E(EXPIRED, 403, "AccessDenied", "The presigned URL has expired, or its lifetime exceeds 7 days.")                                    \
    E(SKEWED, 403, "RequestTimeTooSkewed", "The clocks of the client and the gateway differ by more than 15 minutes.")                   \
    E(UNKNOWN_KEY, 403, "InvalidAccessKeyId", "The gateway's users file has no such access key, or the file is world-readable.")         \
    E(CORS_DENIED, 403, "AccessForbidden", "No CORS rule of the bucket allows this origin with this method and these headers.")          \
    E(BAD_SIGNATURE, 403, "SignatureDoesNotMatch", "The signature is wrong; check the secret key.")                                      \
    E(BAD_AUTHORIZATION, 400, "AuthorizationHeaderMalformed", "The Authorization header is malformed.")                                  \
    E(BAD_PRESIGNED, 400, "AuthorizationQueryParametersError", "The X-Amz- parameters of the presigned URL are malformed.")              \
    E(BAD_ALGORITHM, 501, "NotImplemented", "Only signature versions 4 (AWS4-HMAC-SHA256) and 2 are supported.")                         \
    E(V2_MALFORMED, 400, "InvalidArgument", "The version 2 signature is malformed, or a parameter that it covers is ambiguous.")         \
    E(V2_UNCOVERED, 403, "AccessDenied", "Signature version 2 cannot cover the parameters of this request; use version 4.")              \
    E(V2_MISMATCH, 403, "SignatureDoesNotMatch", "The signature is wrong; check the secret key, and that Content-Type is as signed.")    \
    E(V2_EXPIRED, 403, "AccessDenied", "The presigned URL has expired.")                                                                 \
    E(BAD_FORM, 400, "MalformedPOSTRequest", "The body is not complete, well-formed multipart/form-data.")                               \
    E(FORM_TOO_LARGE, 400, "MaxPostPreDataLengthExceededError", "A form is limited to 256 fields and 64 KiB, besides its file.")         \
    E(FORM_FILES, 400, "IncorrectNumberOfFilesInPostRequest", "A form must have exactly one field named file.")                          \
    E(FORM_REPEATS, 400, "InvalidArgument", "The form has the same field twice.")                                                        \
    E(FORM_NO_KEY, 400, "InvalidArgument", "The form needs a key, and all fields must precede the file.")                                \
    E(FORM_SIGNATURE, 400, "InvalidArgument", "The form lacks its policy or a part of its signature, or one of them is malformed.")      \
    E(BAD_REDIRECT, 400, "InvalidArgument", "The field success_action_redirect must be an absolute http or https URL.")                  \
    E(BAD_FORM_POLICY, 400, "InvalidPolicyDocument", "The policy must be base64-encoded JSON with an expiration and conditions.")        \
    E(BAD_FORM_CONDITION, 400, "InvalidPolicyDocument", "The policy has a malformed or unknown condition, or more than 512.")            \
    E(FORM_EXPIRED, 403, "AccessDenied", "The policy of the form has expired.")                                                          \
    E(FIELD_REFUSED, 403, "AccessDenied", "The policy does not allow the value of this field:")                                          \
    E(FIELD_UNCOVERED, 403, "AccessDenied", "The policy has no condition for this field:")                                               \
    E(ABOVE_RANGE, 400, "EntityTooLarge", "The file is larger than the content-length-range of the policy allows.")                      \
    E(BELOW_RANGE, 400, "EntityTooSmall", "The file is smaller than the content-length-range of the policy allows.")                     \
    E(NOT_IMPLEMENTED, 501, "NotImplemented", "This operation is not supported.")                                                        \
    E(OLD_LEVEL, 501, "NotImplemented", "Conditional changes need a higher feature level; finish the upgrade of the cluster.")           \
    E(OLD_FOR_VERSIONING, 501, "NotImplemented", "Versioning requires that all metadata servers and gateways are upgraded.")             \
    E(DIRECTORY_CONDITION, 501, "NotImplemented", "Conditional changes are not supported for keys that end with a slash.")               \
    E(BAD_URI, 400, "InvalidURI", "The URL has an invalid percent-encoding or a NUL byte.")                                              \
    E(BAD_ARGUMENT, 400, "InvalidArgument", "A parameter or header has an invalid value.")                                               \
    E(BAD_REQUEST, 400, "InvalidRequest", "The request is invalid.")                                                                     \
    E(TOO_MANY_HEADERS, 400, "RequestHeaderSectionTooLarge", "The request has more than 256 headers or parameters.")                     \
    E(BAD_BUCKET_NAME, 400, "InvalidBucketName", "A bucket name has 3 to 63 lowercase letters, digits, hyphens and dots.")               \
    E(BAD_KEY, 400, "InvalidArgument", "A key must be a valid path: no component may be empty, . or ..")                                 \
    E(RESERVED_KEY, 400, "InvalidArgument", "Keys that contain the component .snapshots or .tercet cannot be changed.")                  \
    E(KEY_TOO_LONG, 400, "KeyTooLongError", "A key is limited to 1024 bytes, and to 255 bytes between slashes.")                         \
    E(DIRECTORY_DATA, 400, "InvalidArgument", "A key that ends with a slash is a directory and cannot hold data.")                       \
    E(METADATA_TOO_LARGE, 400, "MetadataTooLarge", "The metadata of an object is limited to 8 KiB.")                                     \
    E(BAD_TAG_KEY, 400, "InvalidTag", "A tag key has 1 to 128 letters, digits, spaces or + - = . _ : / @, and no prefix aws:")           \
    E(BAD_TAG_VALUE, 400, "InvalidTag", "A tag value has up to 256 letters, digits, spaces or + - = . _ : / @")                          \
    E(REPEATED_TAG, 400, "InvalidTag", "Two tags have the same key.")                                                                    \
    E(TOO_MANY_TAGS, 400, "InvalidTag", "An object can have 10 tags, and a bucket 50.")                                                  \
    E(BAD_TAG_HEADER, 400, "InvalidArgument", "The header x-amz-tagging must be URL-encoded, as in KEY=VALUE&KEY=VALUE.")                \
    E(BAD_XML, 400, "MalformedXML", "The request body is not the XML document that this operation expects.")                             \
    E(BAD_POLICY, 400, "MalformedPolicy", "The policy is malformed, or cannot be enforced.")                                             \
    E(XML_TOO_LARGE, 400, "MaxMessageLengthExceeded", "The XML document is larger than 2 MiB.")                                          \
    E(SETTING_TOO_LARGE, 400, "MaxMessageLengthExceeded", "A setting of a bucket is limited to 64 KiB.")                                 \
    E(BAD_CHUNK, 400, "InvalidRequest", "The aws-chunked encoding of the body is malformed.")                                            \
    E(BAD_TRAILER, 400, "MalformedTrailerError", "The trailer is missing, or is not the one that x-amz-trailer announced.")              \
    E(BAD_LENGTH, 400, "IncompleteBody", "The body does not have the announced length.")                                                 \
    E(NO_LENGTH, 411, "MissingContentLength", "An aws-chunked body needs the header x-amz-decoded-content-length.")                      \
    E(INVALID_DIGEST, 400, "InvalidDigest", "The Content-MD5 header is not a base64-encoded MD5 digest.")                                \
    E(BAD_DIGEST, 400, "BadDigest", "The data does not match the checksum that was sent with it.")                                       \
    E(BAD_SHA256, 400, "XAmzContentSHA256Mismatch", "The body does not match x-amz-content-sha256.")                                     \
    E(TOO_LARGE, 400, "EntityTooLarge", "The object exceeds the gateway's upload_max or the maximum file size.")                         \
    E(PART_TOO_SMALL, 400, "EntityTooSmall", "Every part except the last must have at least 5 MiB.")                                     \
    E(BAD_PART, 400, "InvalidPart", "A part does not exist, or has a different ETag or checksum.")                                       \
    E(BAD_PART_ORDER, 400, "InvalidPartOrder", "The parts must be listed in ascending order.")                                           \
    E(COPY_TO_ITSELF, 400, "InvalidRequest", "Copying an object onto itself requires x-amz-metadata-directive: REPLACE.")                \
    E(COPY_OF_MARKER, 400, "InvalidRequest", "The source of a copy cannot be a delete marker.")                                          \
    E(LOCK_OFF, 400, "InvalidRequest", "Object lock is not enabled for this bucket.")                                                    \
    E(NOT_LOCKABLE, 400, "InvalidRequest", "Keys that end with a slash, or that cannot be uploaded, have no versions or locks.")         \
    E(BAD_LOCK, 400, "InvalidArgument", "A retention is GOVERNANCE or COMPLIANCE with an ISO 8601 date, and a legal hold ON or OFF.")    \
    E(LATE_LOCK, 400, "InvalidRequest", "The lock of a multipart upload must be given when the upload is created.")                      \
    E(PAST_DATE, 400, "InvalidArgument", "The retain-until date must be in the future.")                                                 \
    E(BAD_PERIOD, 400, "InvalidRetentionPeriod", "The default retention must be between 1 day and 200 years.")                           \
    E(RETENTION_TOO_LONG, 400, "InvalidRetentionPeriod", "The retention exceeds 200 years, or the maximum of tercet lock policy.")       \
    E(COMPLIANCE_OFF, 400, "InvalidRequest", "Compliance mode is off; an administrator enables it with tercet lock policy --max.")       \
    E(NO_BUCKET, 404, "NoSuchBucket", "The bucket does not exist.")                                                                      \
    E(NO_KEY, 404, "NoSuchKey", "The key does not exist.")                                                                               \
    E(NO_VERSION, 404, "NoSuchVersion", "The key has no version with this ID.")                                                          \
    E(NO_UPLOAD, 404, "NoSuchUpload", "The multipart upload does not exist; it may have been completed or aborted.")                     \
    E(NO_POLICY, 404, "NoSuchBucketPolicy", "The bucket has no policy.")                                                                 \
    E(NO_PUBLIC_BLOCK, 404, "NoSuchPublicAccessBlockConfiguration", "The bucket has no public access block.")                            \
    E(NO_CORS, 404, "NoSuchCORSConfiguration", "The bucket has no CORS configuration.")                                                  \
    E(NO_LIFECYCLE, 404, "NoSuchLifecycleConfiguration", "The bucket has no lifecycle configuration.")                                   \
    E(NO_LOCK, 404, "ObjectLockConfigurationNotFoundError", "The bucket has no object lock configuration.")                              \
    E(NO_RETENTION, 404, "NoSuchObjectLockConfiguration", "This version has no retention.")                                              \
    E(NO_TAGS, 404, "NoSuchTagSet", "The bucket has no tags.")                                                                           \
    E(IS_MARKER, 405, "MethodNotAllowed", "This version is a delete marker, which can only be deleted.")                                 \
    E(NESTED_VERSIONING, 409, "InvalidBucketState", "A directory above or below this bucket is versioned or write-once.")                \
    E(TOO_MANY_VERSIONED, 409, "InvalidBucketState", "The cluster has reached its limit of versioned and write-once directories.")       \
    E(LOCK_NEEDS_VERSIONING, 409, "InvalidBucketState", "Object lock requires versioning to be enabled, and to stay so.")                \
    E(VERSION_OBSTRUCTED, 409, "KeyConflict", "The previous version cannot become current, because another file is in its path.")        \
    E(HARD_LINKS, 409, "KeyConflict", "The file has another name, possibly in the trash, so it cannot be locked.")                       \
    E(HAS_VERSIONS, 409, "BucketNotEmpty", "The bucket has versions or delete markers; delete each by its version ID.")                  \
    E(NOT_EMPTY, 409, "BucketNotEmpty", "The bucket's directory contains files or has snapshots.")                                       \
    E(NAME_TAKEN, 409, "BucketAlreadyExists", "A file has the name of this bucket.")                                                     \
    E(BUCKET_EXISTS, 409, "BucketAlreadyOwnedByYou", "The bucket exists with other settings, which have not been changed.")              \
    E(IS_DIRECTORY, 409, "KeyConflict", "A directory, symbolic link or special file has the name of this key.")                          \
    E(NOT_DIRECTORY, 409, "KeyConflict", "A prefix of this key is a file, so it cannot also be a directory.")                            \
    E(OTHER_TREE, 409, "KeyConflict", "The directory has its own Tercet keys, and needs a gateway of its own.")                          \
    E(PRECONDITION, 412, "PreconditionFailed", "The object does not match the preconditions of the request.")                            \
    E(BAD_RANGE, 416, "InvalidRange", "The range is outside the object.")                                                                \
    E(QUOTA, 403, "QuotaExceeded", "The quota of the directory is exceeded; delete objects or old versions, or raise the quota.")        \
    E(NO_ROOM, 403, "QuotaExceeded", "The object is larger than the space that the quota or the cluster has left.")                      \
    E(FULL, 507, "InsufficientStorage", "The cluster is out of space; delete files or old versions, or add capacity.")                   \
    E(CONTENDED, 503, "SlowDown", "Other clients changed the object or its directory during the request; try again.")                    \
    E(OVERLOADED, 503, "SlowDown", "The gateway's memory for uploads is taken by other uploads; try again.")                             \
    E(UNVERIFIED, 503, "SlowDown", "The ETag of the object is still being checked against its content; try again.")                      \
    E(UNAVAILABLE, 503, "ServiceUnavailable", "The cluster did not respond in time; tercet status shows its state.")                     \
    E(INTERNAL, 500, "InternalError", "The operation failed; check tercet status.")

#define S3_ERROR_NAME(name, status, code, message) S3_##name,
enum s3_error { S3_OK, S3_ERRORS(S3_ERROR_NAME) };

struct s3_error_text {
    unsigned status;
    const char *code, *message;
};

/* @status is not 0. */
const struct s3_error_text *s3_error_text(int status);
