/* SPDX-License-Identifier: Apache-2.0 */
/* Implements cors.h. Stored rules that are invalid allow nothing. */
#include "gateway/s3/buckets/cors.h"

#include <strings.h>

#include "gateway/home.h"
#include "gateway/http/conditions.h"
#include "gateway/s3/buckets/settings.h"
#include "gateway/s3/protocol/cors_rules.h"

#define ROOT "CORSConfiguration"
#define DEFAULT_METHODS "GET, HEAD, PUT, POST, DELETE"
#define DEFAULT_EXPOSED "ETag, Location, Date, Accept-Ranges, Content-Range, Content-Disposition, Content-Encoding, x-amz-request-id, *"
#define DEFAULT_MAX_AGE "600"
#define CREDENTIAL_SCOPE_PARTS 4 /* ID/DATE/REGION/s3/aws4_request */

/* ---- The rules of a bucket ---- */

int s3_put_cors(struct s3_request *r)
{
    struct bytes text = {0};
    const char *why;
    int status = (int)s3_cors_check(r->document, &why);

    if (status != 0)
        return s3_fail_because(r, status, "%s", why);
    s3_xml_open(&text, ROOT);
    s3_cors_write(&text, r->document);
    s3_xml_close(&text, ROOT);
    bytes_add(&text, "", 1);
    status = s3_setting_set(r->f, r->resolved->steps[1].ino, S3_SETTING_CORS, fiber_own(r->f, text.data));
    return status ? status : s3_respond(r, 200);
}

int s3_get_cors(struct s3_request *r)
{
    const struct s3_xml *root;
    const char *why;
    int status = s3_setting_get_xml(r->f, r->s3, &r->resolved->steps[1], S3_SETTING_CORS, &root);

    if (status != 0 || !root)
        return status ? status : S3_NO_CORS;
    if (s3_cors_check(root, &why) != S3_OK)
        return s3_fail_because(r, S3_INTERNAL, "The stored CORS rules are invalid and allow nothing; replace or delete them. %s", why);
    s3_xml_root(&r->out, ROOT);
    s3_cors_write(&r->out, root);
    return s3_respond_xml(r, ROOT);
}

int s3_delete_cors(struct s3_request *r)
{
    int status = s3_setting_set(r->f, r->resolved->steps[1].ino, S3_SETTING_CORS, NULL);

    return status ? status : s3_respond(r, 204);
}

/* Sets @out to the rules of the request's bucket as @user sees it, or to NULL if there is no such user or bucket, or it has no rules. */
static int load_rules(struct s3_request *r, struct user *user, const struct s3_xml **out)
{
    struct path path = {.dir = true};
    struct s3_resolved *bucket;
    int status;

    *out = NULL;
    if (!user || !r->bucket || !s3_bucket_name_visible(r->bucket) || !user_may_use_bucket(user, r->bucket))
        return 0;
    if (!pathfs_of(r->f)->client)
        return S3_UNAVAILABLE;
    (void)s3_key_path(r->bucket, "", &path);
    bucket = s3_resolved_new(r->f, r->s3, user, path);
    status = s3_resolve(bucket);
    if (status == 0 && s3_resolved_has_bucket(bucket))
        status = s3_setting_get_xml(r->f, r->s3, &bucket->steps[1], S3_SETTING_CORS, out);
    return status;
}

static const struct s3_xml *find_rule(const struct s3_xml *rules, const struct s3_cors_request *request, bool *ret_any_origin)
{
    const char *why;

    return s3_cors_request_valid(request) && s3_cors_check(rules, &why) == S3_OK ? s3_cors_match(rules, request, ret_any_origin) : NULL;
}

/* ---- Response headers ---- */

void s3_cors_vary(struct exchange *x)
{
    /* Without it, a browser would answer a script from the copy that it cached for an image or a link, which has no CORS headers. */
    exchange_add(x, "Vary", exchange_header(x, "Origin") ? "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"
                                                         : "Origin");
}

static void add_list(struct s3_request *r, const char *header, const struct s3_xml *rule, const char *element)
{
    char *list = s3_cors_list(rule, element);

    s3_add(r, header, list);
    free(list);
}

/* Adds the headers of the rule that allows @request. Returns false if none does. */
static bool add_by_rules(struct s3_request *r, const struct s3_xml *rules, const struct s3_cors_request *request)
{
    bool any_origin;
    const struct s3_xml *rule = find_rule(rules, request, &any_origin);

    if (!rule)
        return false;
    s3_add(r, "Access-Control-Allow-Origin", any_origin ? "*" : request->origin);
    s3_add(r, "Access-Control-Allow-Credentials", any_origin ? NULL : "true");
    add_list(r, "Access-Control-Allow-Methods", rule, "AllowedMethod");
    add_list(r, "Access-Control-Expose-Headers", rule, "ExposeHeader");
    add_list(r, "Access-Control-Max-Age", rule, "MaxAgeSeconds");
    return true;
}

static void add_to_response(struct s3_request *r, const struct s3_xml *rules, bool is_signed)
{
    const char *origin = exchange_header(r->http->x, "Origin"), *method = s3_header(r, "access-control-request-method");

    if (rules) { /* Amazon S3 also prefers the method in that header, which browsers send only in a preflight. */
        (void)add_by_rules(r, rules, &(struct s3_cors_request){origin, method ? method : r->message.method, ""});
    } else if (is_signed) {
        s3_add(r, "Access-Control-Allow-Origin", "*");
        s3_add(r, "Access-Control-Expose-Headers", DEFAULT_EXPOSED);
    }
}

/* ---- Requests that are not authenticated ---- */

/* Returns the ID of the access key that the request claims to be signed with, or NULL. */
static const char *claimed_key(struct s3_request *r)
{
    const char *credential = s3_parameter(r, "X-Amz-Credential");
    char *id;

    if (r->signature.access_key || !credential)
        return r->signature.access_key ? r->signature.access_key : s3_parameter(r, "AWSAccessKeyId");
    id = fiber_own(r->f, tc_strdup(credential));
    for (int i = 0; i < CREDENTIAL_SCOPE_PARTS && strchr(id, '/'); i++)
        *strrchr(id, '/') = '\0';
    return id;
}

/* Returns the rules that apply if the claim is true, or NULL. A failure is not reported, because it would reveal that the key exists. */
static const struct s3_xml *claimed_rules(struct s3_request *r)
{
    const char *id = claimed_key(r);
    struct user *user = id ? login_s3_user(r->s3->login, id) : r->s3->anonymous;
    const struct s3_xml *rules;

    if (user)
        user_hold(r->f, user);
    (void)load_rules(r, user, &rules);
    return rules;
}

int s3_cors_preflight(struct s3_request *r)
{
    const struct s3_cors_request request = {s3_header(r, "origin"), s3_header(r, "access-control-request-method"),
                                            s3_field_text(&r->message.headers, "access-control-request-headers")};
    const struct s3_xml *rules;

    r->operation = "Preflight";
    r->cors_decided = true;
    if (!request.origin || !request.method)
        return s3_fail_because(r, S3_BAD_REQUEST, "An OPTIONS request needs the headers Origin and Access-Control-Request-Method.");
    if (!s3_cors_request_valid(&request))
        return s3_fail_because(r, S3_CORS_DENIED, "The origin, the method or the list of headers is invalid or too long.");
    rules = claimed_rules(r);
    if (rules && !add_by_rules(r, rules, &request))
        return S3_CORS_DENIED;
    if (!rules) {
        s3_add(r, "Access-Control-Allow-Origin", "*");
        s3_add(r, "Access-Control-Allow-Methods", DEFAULT_METHODS);
        s3_add(r, "Access-Control-Max-Age", DEFAULT_MAX_AGE);
    }
    s3_add(r, "Access-Control-Allow-Headers", *request.headers ? request.headers : NULL);
    return s3_respond(r, 200);
}

void s3_cors_before_error(struct s3_request *r, int status)
{
    if (r->cors_decided || !exchange_header(r->http->x, "Origin"))
        return;
    r->cors_decided = true;
    add_to_response(r, claimed_rules(r), status != S3_ANONYMOUS);
}

void s3_cors_before_refusal(struct exchange *x)
{
    s3_cors_vary(x);
    if (exchange_header(x, "Origin"))
        exchange_add(x, "Access-Control-Allow-Origin", "*");
}

/* ---- Authenticated requests ---- */

/*
 * Whether a browser could send the request without a preflight, and it is not a script's upload. Such a request proceeds whatever the rules
 * say, as on Amazon S3: it comes from the same origin, is a read without an Authorization header, or submits an HTML form.
 */
static bool is_exempt(const struct s3_request *r)
{
    const char *site = s3_header(r, "sec-fetch-site"), *mode = s3_header(r, "sec-fetch-mode"), *method = r->message.method;

    /* Browsers send the Sec-Fetch headers only over HTTPS or to loopback. */
    if (site ? strcmp(site, "same-origin") == 0 : !from_other_site(s3_header(r, "host"), s3_header(r, "origin"), NULL))
        return true;
    if (s3_header(r, "authorization"))
        return false;
    if (strcmp(method, "POST") == 0)
        return mode ? strcmp(mode, "cors") != 0 : s3_starts_with(s3_field_text(&r->message.headers, "accept"), "text/html");
    return strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0;
}

/* Whether the preflight must have asked for the header. Those that a browser or a proxy may have added by itself are left out. */
static bool is_from_script(const struct http_field *header)
{
    static const char *const prefixes[] = {"authorization", "amz-sdk-", "content-disposition", "content-encoding", "content-md5", "expires",
                                           "x-amz-"};
    static const char *const plain_types[] = {"application/x-www-form-urlencoded", "multipart/form-data", "text/plain"};
    bool found = strcasecmp(header->name, "content-type") == 0 && header->value;

    for (size_t i = 0; found && i < ARRAY_SIZE(plain_types); i++)
        found = strncasecmp(header->value, plain_types[i], strlen(plain_types[i])) != 0;
    for (size_t i = 0; !found && i < ARRAY_SIZE(prefixes); i++)
        found = strncasecmp(header->name, prefixes[i], strlen(prefixes[i])) == 0;
    return found;
}

/* It reads the headers as they were sent, because r->message also has those that came as parameters or in a form. */
static bool passes_preflight(const struct s3_request *r, const struct s3_xml *rules)
{
    const struct http_fields *headers = exchange_header_lines(r->http->x);
    struct bytes names = {0};
    bool any_origin, passes;

    for (unsigned i = 0; i < headers->n; i++) {
        if (is_from_script(&headers->items[i])) {
            bytes_add(&names, headers->items[i].name, strlen(headers->items[i].name));
            bytes_add(&names, ",", 1);
        }
    }
    bytes_add(&names, "", 1);
    passes = find_rule(rules, &(struct s3_cors_request){s3_header(r, "origin"), r->message.method, names.data}, &any_origin) != NULL;
    bytes_fini(&names);
    return passes;
}

int s3_cors_admit(struct s3_request *r)
{
    bool is_signed = !s3_is_anonymous(r);
    const struct s3_xml *rules;
    int status;

    r->cors_decided = true;
    if (!exchange_header(r->http->x, "Origin"))
        return 0;
    status = load_rules(r, r->user, &rules);
    add_to_response(r, rules, is_signed);
    return status == 0 && rules && is_signed && !is_exempt(r) && !passes_preflight(r, rules) ? S3_CORS_DENIED : status;
}
